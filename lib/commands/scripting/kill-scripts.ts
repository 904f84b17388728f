/** SCRIPT KILL and FUNCTION KILL. In a ring they reach all members, since a script may run on any. */

import { RedisError } from '../../base/errors.ts';
import { ErrorReply, ok, type Reply } from '../../redis/resp/reply.ts';
import { queryOtherMembers } from '../connection/ring-clients.ts';
import type { Handler } from '../core/command.ts';
import { busyMessage, type ScriptKind } from '../session/busy-scripts.ts';

const notBusyMessage = 'NOTBUSY No scripts in execution right now.';
const unkillableMessage =
  'UNKILLABLE Sorry the script already executed write commands against the dataset. You can ' +
  'either wait the script termination or kill the server in a hard way using the SHUTDOWN NOSAVE ' +
  'command.';

export function killHandler(kind: ScriptKind): Handler {
  const messages = {
    'not-busy': notBusyMessage,
    'other-kind': busyMessage(kind === 'script' ? 'function' : 'script'),
    unkillable: unkillableMessage,
  };
  const request = [Buffer.from(kind), Buffer.from('kill')];
  return ({ batched, busyScripts, deps }) => {
    const outcome = busyScripts.kill(kind);
    if (outcome === 'killed') return ok;
    if (outcome !== 'not-busy' || batched || !deps.cluster.isMultiNode)
      throw new RedisError(messages[outcome]);
    return queryOtherMembers(deps, request).then((replies) => combine(replies.flat()));
  };
}

function combine(replies: readonly Reply[]): Reply {
  const errors = replies.filter((reply) => reply instanceof ErrorReply).map(({ text }) => text);
  if (errors.length < replies.length) return ok;
  throw new RedisError(errors.find((text) => text !== notBusyMessage) ?? notBusyMessage);
}
