/** Records denied commands and failed logins for ACL LOG. */
import type { Denial } from '../../redis/acl/decision.ts';
import type { DeniedAccess } from '../../redis/acl/denial-log.ts';
import { clientLine } from '../core/client-line.ts';
import type { Call, CommandEntry } from '../core/command.ts';
import type { Session } from '../session/session.ts';
import { defaultName } from '../session/users.ts';

type Asked = Pick<Call, 'ports' | 'session' | 'unit'>;

/**
 * Inside a transaction the denial is logged on commit, because a script may be retried before then.
 */
export function noteDenial(
  asked: Asked,
  { fullName }: CommandEntry,
  denial: Denial,
  context: DeniedAccess['context'] = contextOf(asked.session),
): void {
  const { reason } = denial;
  if (reason === 'any-key') return;
  const object = reason === 'command' ? fullName : denial.object.toString('latin1');
  const refused = { reason, context, object, user: asked.session.user?.name ?? defaultName };
  if (asked.unit === undefined) note(asked, refused);
  else asked.unit.onCommit(() => note(asked, refused));
}

/** `command` is the command name as the client spelled it. */
export function noteWrongPassword(asked: Asked, command: Buffer | undefined, user: string): void {
  const object = command?.toString('latin1') ?? '';
  note(asked, { reason: 'auth', context: contextOf(asked.session), object, user });
}

function contextOf({ queue }: Session): DeniedAccess['context'] {
  return queue === undefined ? 'toplevel' : 'multi';
}

function note({ ports, session }: Asked, refused: Omit<DeniedAccess, 'client'>): void {
  const client = ports.connections.clients.byId(session.id);
  ports.connections.users.log.record(
    { ...refused, client: client === undefined ? '' : clientLine(ports, client) },
    ports.system.clock.monotonicMs(),
    ports.settings.number('acllog-max-len'),
  );
}
