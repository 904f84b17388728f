/** Defines the commands that modify part of a string: APPEND, SETRANGE, SETBIT and BITFIELD. */

import type { TransactionTraits } from '../../replication/transactions/transaction.ts';
import type { Command, Handler } from '../core/command.ts';
import { firstKey } from '../protocol/arguments.ts';
import { atomicHandler } from '../transactions/atomic-handler.ts';
import { createCrossShardRejection } from '../transactions/cross-shard.ts';

const traits: TransactionTraits = { declaresAllKeys: true, editsString: true };

type EditFields = Required<Pick<Command, 'handler' | 'path'>>;

/** Returns the command table fields of an edit, whose first argument must be the key. */
export function stringEdit(handler: Handler): EditFields {
  const reject = createCrossShardRejection(firstKey);
  const options = { traits, isForwardable: true };
  return { path: 'transaction', handler: atomicHandler(handler, firstKey, reject, options) };
}

/**
 * Like `stringEdit`, for a handler that submits a single update. The result of an update carries the
 * whole string, so it is forwarded in that form only if the connection needs its causal context.
 */
export function singleUpdateEdit(handler: Handler): EditFields {
  const { path, handler: asCommand } = stringEdit(handler);
  return {
    path,
    handler: (call, args) =>
      (call.session.contexts === undefined ? asCommand : handler)(call, args),
  };
}
