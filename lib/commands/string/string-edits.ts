/** Defines the commands that modify part of a string: APPEND, SETRANGE, SETBIT and BITFIELD. */

import type { TransactionTraits } from '../../replication/transactions/transaction.ts';
import type { Command, Handler } from '../core/command.ts';
import { firstKey } from '../protocol/arguments.ts';
import { atomicHandler } from '../transactions/atomic-handler.ts';

const traits: TransactionTraits = { declaresAllKeys: true, editsString: true };

/**
 * Returns the command table fields of an edit, whose first argument must be the key. It is forwarded
 * as a command, because the result of a key write would carry the whole string. `otherwise` runs if
 * the edit cannot run as a transaction.
 */
export function stringEdit(
  handler: Handler,
  otherwise: Handler = handler,
): Pick<Command, 'handler' | 'path'> {
  const options = { traits, isForwardable: otherwise !== handler };
  return { path: 'transaction', handler: atomicHandler(handler, firstKey, otherwise, options) };
}
