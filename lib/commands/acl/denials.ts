/** Records denied commands and failed logins for ACL LOG. */
import type { Denial } from '../../redis/acl/access-check.ts';
import type { DeniedAccess } from '../../redis/acl/denial-log.ts';
import { formatClientInfo } from '../core/client-line.ts';
import type { CommandContext, CommandEntry } from '../core/command.ts';
import type { Session } from '../session/session.ts';
import { defaultUserName } from '../session/users.ts';

type DenialContext = Pick<CommandContext, 'deps' | 'session' | 'txn'>;

/**
 * Inside a transaction the denial is logged on commit, because a script may be retried before then.
 */
export function logAclDenial(
  call: DenialContext,
  { fullName }: CommandEntry,
  denial: Denial,
  context: DeniedAccess['context'] = contextOf(call.session),
): void {
  const { reason } = denial;
  if (reason === 'any-key') return;
  const object = reason === 'command' ? fullName : denial.object.toString('latin1');
  const logEntry = { reason, context, object, user: call.session.user?.name ?? defaultUserName };
  if (call.txn === undefined) appendToLog(call, logEntry);
  else call.txn.onCommit(() => appendToLog(call, logEntry));
}

/** `command` is the command name as the client spelled it. */
export function logAuthFailure(
  call: DenialContext,
  command: Buffer | undefined,
  user: string,
): void {
  const object = command?.toString('latin1') ?? '';
  appendToLog(call, { reason: 'auth', context: contextOf(call.session), object, user });
}

function contextOf({ queue }: Session): DeniedAccess['context'] {
  return queue === undefined ? 'toplevel' : 'multi';
}

function appendToLog(
  { deps, session }: DenialContext,
  logEntry: Omit<DeniedAccess, 'client'>,
): void {
  const client = deps.connections.clients.byId(session.id);
  deps.connections.users.log.record(
    { ...logEntry, client: client === undefined ? '' : formatClientInfo(deps, client) },
    deps.system.clock.monotonicMs(),
    deps.settings.number('acllog-max-len'),
  );
}
