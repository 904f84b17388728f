/**
 * Commands on several keys of which no node owns all, as in a ring of five: they run for one key
 * after another, each at an owner of it. What they answer is not of one moment, and other clients
 * may come between.
 */
import { emptyBytes } from '../../base/bytes.ts';
import { scoreOfValue } from '../../model/collections/scores.ts';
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

/** The same request for one of its keys, by the place of that key among them. */
export type Alone = (args: readonly Buffer[], at: number) => readonly Buffer[];

export function isNothing(reply: Reply): boolean {
  return reply === null || reply instanceof NullArray;
}

/** Pops from the first of several keys that has something. */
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

/** For requests of the form `... numkeys key [key ...] ...` that have been checked. */
export function aloneOfCounted(countAt: number): Alone {
  return (args, at) => [
    ...args.slice(0, countAt),
    Buffer.from('1'),
    args[countAt + 1 + at] as Buffer,
    ...args.slice(countAt + 1 + Number(String(args[countAt]))),
  ];
}

/** The result of a STORE form: its name, and each element with its value. */
export interface Made {
  readonly kind: 'set' | 'sortedSet';
  readonly elements: readonly (readonly [name: string, value: string])[];
  readonly event: KeyEvent;
}

/**
 * `STORE target source ...`: what `gather` makes of the sources is stored at an owner of the
 * target. If that is a source as well it is refused: a write to it in between would be lost.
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

/** Has a peer do it, in one transaction. */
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
    return kind === 'set' ? [member] : [Buffer.from(String(scoreOfValue(value))), member];
  });
  const add = [Buffer.from(kind === 'set' ? 'SADD' : 'ZADD'), key, ...words];
  const commands = [[Buffer.from('DEL'), key], ...(words.length === 0 ? [] : [add])];
  const replies = await delegate(call, peer, { watched: [], commands, isCounted: true });
  const failed = [replies].flat().find((reply) => reply instanceof ErrorReply);
  if (failed instanceof ErrorReply) throw new RelayedError(failed);
  return elements.length;
}
