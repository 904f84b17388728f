/** SCRIPT KILL and FUNCTION KILL. In a ring they reach all members, since a script may run on any. */

import { RedisError } from '../../base/errors.ts';
import type { KillOutcome, ScriptKind } from '../../cluster/scripts/script-exchange.ts';
import { ok, type Reply } from '../../redis/resp/reply.ts';
import type { Handler } from '../core/command.ts';
import { busyMessage } from '../session/busy-scripts.ts';

const notBusyMessage = 'NOTBUSY No scripts in execution right now.';
const unkillableMessage =
  'UNKILLABLE Sorry the script already executed write commands against the dataset. You can ' +
  'either wait the script termination or kill the server in a hard way using the SHUTDOWN NOSAVE ' +
  'command.';
const unknownMessage =
  'UNCERTAIN a member has not answered; if it runs a script, that may still be killed';

export function killHandler(kind: ScriptKind): Handler {
  const messages = {
    'not-busy': notBusyMessage,
    'other-kind': busyMessage(kind === 'script' ? 'function' : 'script'),
    unkillable: unkillableMessage,
    unknown: unknownMessage,
    unreachable: `${notBusyMessage} A member is unreachable and was not asked.`,
  };
  const toReply = (outcome: KillOutcome): Reply => {
    if (outcome === 'killed') return ok;
    throw new RedisError(messages[outcome]);
  };
  return ({ batched, busyScripts, deps: { cluster } }) => {
    const outcome = busyScripts.kill(kind);
    if (outcome !== 'not-busy' || batched || !cluster.isMultiNode) return toReply(outcome);
    return cluster.scriptExchange.kill(kind).then(toReply);
  };
}
