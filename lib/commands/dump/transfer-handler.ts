/** Routes the commands that continue a transfer to the node that has its state. */

import type { Handler } from '../core/command.ts';
import { transferHolderOf } from '../core/value-transfers.ts';
import { argument } from '../protocol/arguments.ts';
import { atomicOnlyHandler } from '../transactions/atomic-handler.ts';

/** Creates the handler of a command whose arguments start with a key and a cursor. */
export function transferHandler(run: Handler): Handler {
  return atomicOnlyHandler(run, (args) => args.slice(1, 2), {
    executorOf: (args) => transferHolderOf(argument(args, 2)),
  });
}
