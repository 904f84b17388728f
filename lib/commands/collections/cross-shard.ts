/**
 * Runs multi-key collection commands one key at a time. Inside a cross-group transaction that is
 * atomic. Outside, as the fallback of `atomicHandler`, other clients' writes may interleave.
 */

import { emptyBytes } from '../../base/bytes.ts';
import { decodeScore } from '../../model/collections/scores.ts';
import { ErrorReply, NullArray, nullArray, type Reply } from '../../redis/resp/reply.ts';
import type { CommandContext, Handler } from '../core/command.ts';
import type { Batch } from '../forwarding/forwarded-batch.ts';
import { RemoteBatch } from '../forwarding/forwarded-batch.ts';
import type { KeyEvent } from '../notifications/notifier.ts';
import { RelayedError } from '../protocol/errors.ts';
import { contextInTransaction, submitTransaction } from '../transactions/atomic-handler.ts';
import { createCrossShardRejection } from '../transactions/cross-shard.ts';
import { anyKeyIsRemote, runSubcommand } from '../transactions/key-operations.ts';
import { atomicOnKeys, checkCopyLimit, storeElements } from './elements.ts';
import { type ComputedResult, computeInMemory } from './stored-results.ts';

type Keys = (args: readonly Buffer[]) => readonly Buffer[];

/** Rewrites a multi-key request to use only the key at index `at` among its keys. */
export type SingleKeyRewriter = (args: readonly Buffer[], at: number) => readonly Buffer[];

export function isNullReply(reply: Reply): boolean {
  return reply === null || reply instanceof NullArray;
}

/** Creates a handler that pops from the first non-empty key. */
export function popFirstNonEmptyHandler(
  keysOf: Keys,
  pop: Handler,
  forSingleKey: SingleKeyRewriter,
): Handler {
  const popSingleKey = atomicOnKeys(keysOf, pop);
  const popFirst: Handler = (call, args) => {
    const keys = keysOf(args);
    if (!anyKeyIsRemote(call, keys)) return pop(call, args);
    for (const at of keys.keys()) {
      const reply = runSubcommand(call, forSingleKey(args, at));
      if (!isNullReply(reply)) return reply;
    }
    return nullArray;
  };
  return atomicOnKeys(keysOf, popFirst, async (call, args) => {
    for (const at of keysOf(args).keys()) {
      const reply = await popSingleKey(call, forSingleKey(args, at));
      if (!isNullReply(reply)) return reply;
    }
    return nullArray;
  });
}

/**
 * Returns a `SingleKeyRewriter` for validated requests of the form `... numkeys key [key ...] ...`.
 */
export function numkeysRewriter(countAt: number): SingleKeyRewriter {
  return (args, at) => [
    ...args.slice(0, countAt),
    Buffer.from('1'),
    args[countAt + 1 + at] as Buffer,
    ...args.slice(countAt + 1 + Number(String(args[countAt]))),
  ];
}

/** The result of a command such as SUNIONSTORE, with the keyspace event to publish. */
interface SetOperationResult {
  readonly kind: 'set' | 'sortedSet';
  readonly elements: readonly (readonly [name: string, value: string])[];
  readonly event: KeyEvent;
}

/**
 * Creates the cross-shard handler for `STORE target source ...`. `gather` computes the result,
 * which is then stored on an owner of the target. The command is rejected if the target is also a
 * source, because a concurrent write to it would be lost.
 */
export function crossShardStoreHandler(
  keysOf: Keys,
  gather: (call: CommandContext, args: readonly Buffer[]) => Promise<ComputedResult>,
): Handler {
  const reject = createCrossShardRejection(keysOf);
  return async (call, args) => {
    const [target = emptyBytes, ...sources] = keysOf(args);
    const { session, deps } = call;
    const node = deps.keyspace.transactions.nodeFor(session.db, [target]);
    if (node === 'cross-shard' || sources.some((key) => key.equals(target)))
      return reject(call, args);
    const result = await gather(call, args);
    const { kind, event } = result;
    const elements = computeInMemory(call, result);
    const { db, r, w } = session;
    const remote = remoteReplacement(call, target, { kind, elements, event });
    const options = { keys: [{ db, key: target }], r, w, recipient: session, remote };
    return submitTransaction(call, options, (txn) =>
      txn.once(() => storeElements(contextInTransaction(call, txn), target, kind, elements, event)),
    );
  };
}

/** On another node, the key is replaced by DEL and SADD or ZADD in one transaction. */
function remoteReplacement(
  call: CommandContext,
  key: Buffer,
  { kind, elements }: SetOperationResult,
): RemoteBatch<number> {
  const batch = (): Batch => {
    checkCopyLimit(elements.length);
    const words = elements.flatMap(([name, value]) => {
      const member = Buffer.from(name, 'latin1');
      return kind === 'set' ? [member] : [Buffer.from(String(decodeScore(value))), member];
    });
    const add = [Buffer.from(kind === 'set' ? 'SADD' : 'ZADD'), key, ...words];
    const commands = [[Buffer.from('DEL'), key], ...(words.length === 0 ? [] : [add])];
    return { watched: [], commands, isCounted: true };
  };
  return new RemoteBatch(call, batch, (replies) => {
    const failed = [replies].flat().find((reply) => reply instanceof ErrorReply);
    if (failed instanceof ErrorReply) throw new RelayedError(failed);
    return elements.length;
  });
}
