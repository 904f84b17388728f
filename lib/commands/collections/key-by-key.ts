/**
 * Runs multi-key collection commands when no single node owns all the keys, which can happen in a
 * ring with more than N nodes. Keys are processed one at a time, each on one of its owners. The
 * command is not atomic: other clients' writes may interleave.
 */
import { emptyBytes } from '../../base/bytes.ts';
import { decodeScore } from '../../model/collections/scores.ts';
import { ErrorReply, NullArray, nullArray, type Reply } from '../../redis/resp/reply.ts';
import type { PeerRef } from '../../replication/coordinator/common/coordinator.ts';
import type { Call, Handler } from '../core/command.ts';
import { delegate } from '../forwarding/delegated.ts';
import { noteWrite } from '../keyspace/key-notes.ts';
import type { KeyEvent } from '../notifications/notifier.ts';
import { RelayedError } from '../protocol/errors.ts';
import { noOwnerOfAll, refusingApart } from '../transactions/apart.ts';
import { within } from '../transactions/together.ts';
import { checkCopied, storeElements, together } from './elements.ts';

type Keys = (args: readonly Buffer[]) => readonly Buffer[];

/** Rewrites a multi-key request to use only the key at index `at` among its keys. */
export type Alone = (args: readonly Buffer[], at: number) => readonly Buffer[];

export function isNothing(reply: Reply): boolean {
  return reply === null || reply instanceof NullArray;
}

/** Creates a handler that pops from the first non-empty key. */
export function popsFromFirst(keysOf: Keys, pop: Handler, alone: Alone): Handler {
  const popsFromOne = together(keysOf, pop);
  return together(keysOf, pop, async (call, args) => {
    for (const at of keysOf(args).keys()) {
      const reply = await popsFromOne(call, alone(args, at));
      if (!isNothing(reply)) return reply;
    }
    return nullArray;
  });
}

/**
 * Returns a `SingleKeyRewriter` for validated requests of the form `... numkeys key [key ...] ...`.
 */
export function aloneOfCounted(countAt: number): Alone {
  return (args, at) => [
    ...args.slice(0, countAt),
    Buffer.from('1'),
    args[countAt + 1 + at] as Buffer,
    ...args.slice(countAt + 1 + Number(String(args[countAt]))),
  ];
}

/** The result of a command such as SUNIONSTORE, with the keyspace event to publish. */
export interface Made {
  readonly kind: 'set' | 'sortedSet';
  readonly elements: readonly (readonly [name: string, value: string])[];
  readonly event: KeyEvent;
}

/**
 * Creates the cross-shard handler for `STORE target source ...`. `gather` computes the result,
 * which is then stored on an owner of the target. The command is rejected if the target is also a
 * source, because a concurrent write to it would be lost.
 */
export function storesGathered(
  keysOf: Keys,
  gather: (call: Call, args: readonly Buffer[]) => Promise<Made>,
): Handler {
  const refuses = refusingApart(keysOf, noOwnerOfAll('command'));
  return async (call, args) => {
    const [target = emptyBytes, ...sources] = keysOf(args);
    const { session, ports } = call;
    const node = ports.keyspace.units.nodeFor(session.db, [target]);
    if (node === 'several' || sources.some((key) => key.equals(target))) return refuses(call, args);
    const { kind, elements, event } = await gather(call, args);
    if (node !== 'here') return replaceAt(call, node, target, { kind, elements, event });
    const needs = { keys: [{ db: session.db, key: target }], r: session.r, w: session.w };
    return ports.keyspace.units.run(needs, (unit) =>
      unit.once(() => storeElements(within(call, unit), target, kind, elements, event)),
    );
  };
}

/** Replaces the key by forwarding DEL and SADD or ZADD to a peer as one transaction. */
async function replaceAt(
  call: Call,
  peer: PeerRef,
  key: Buffer,
  { kind, elements }: Made,
): Promise<Reply> {
  checkCopied(elements.length);
  noteWrite(call, call.session.db, key);
  const words = elements.flatMap(([name, value]) => {
    const member = Buffer.from(name, 'latin1');
    return kind === 'set' ? [member] : [Buffer.from(String(decodeScore(value))), member];
  });
  const add = [Buffer.from(kind === 'set' ? 'SADD' : 'ZADD'), key, ...words];
  const commands = [[Buffer.from('DEL'), key], ...(words.length === 0 ? [] : [add])];
  const replies = await delegate(call, peer, { watched: [], commands, isCounted: true });
  const failed = [replies].flat().find((reply) => reply instanceof ErrorReply);
  if (failed instanceof ErrorReply) throw new RelayedError(failed);
  return elements.length;
}
