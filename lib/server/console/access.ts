/** Decides who may open the console. It shows a user nothing that the client port would refuse. */
import type { System } from '../../base/runtime/interfaces.ts';
import { defaultUserName, type User, type UserRegistry } from '../../commands/session/users.ts';
import { parseCommandRenames } from '../../commands/settings/renames.ts';
import type { Settings } from '../../commands/settings/settings.ts';
import { findAclDenial } from '../../redis/acl/access-check.ts';
import type { HttpRequest } from '../monitoring/routes.ts';

export interface AccessDeps {
  readonly config: Settings;
  readonly users: UserRegistry;
  readonly system: Pick<System, 'clock' | 'log'>;
}

/**
 * Returns the user named by the request's Basic credentials, or the default user if it needs none.
 * A failed login is recorded like a failed AUTH.
 */
export function authenticate(
  { config, users, system }: AccessDeps,
  { authorization, address }: Pick<HttpRequest, 'authorization' | 'address'>,
): User | undefined {
  const admitsPasswordless = !isGuardedByListeners(config);
  const encoded = /^basic +(\S+)$/i.exec(authorization ?? '')?.[1];
  if (encoded === undefined) {
    return admitsPasswordless && users.default.isPasswordless ? users.default : undefined;
  }
  const credentials = Buffer.from(encoded, 'base64');
  const colon = credentials.indexOf(':');
  if (colon < 0) return undefined;
  const name = credentials.toString('latin1', 0, colon) || defaultUserName;
  const user = users.authenticate(name, credentials.subarray(colon + 1));
  if (user !== undefined && (admitsPasswordless || !user.rights.nopass)) return user;
  users.log.record(
    {
      reason: 'auth',
      context: 'toplevel',
      object: 'console',
      user: name,
      client: `addr=${address}`,
    },
    system.clock.monotonicMs(),
    config.number('acllog-max-len'),
  );
  system.log.warning('console authentication failed', { client: address });
  return undefined;
}

/**
 * True if every client needs a certificate or access to the Unix socket. These protect users that
 * have no password, and an HTTP request proves neither.
 */
function isGuardedByListeners(config: Settings): boolean {
  if (config.number('port') > 0) return false;
  if (config.number('tls-port') > 0) return config.text('tls-auth-clients') === 'yes';
  return config.text('unixsocket') !== '';
}

/** `command` is a full name, such as `slowlog|get`. A renamed command counts as denied. */
export function mayRun(config: Settings, { rights }: User, command: string): boolean {
  const [name = ''] = command.split('|');
  if (parseCommandRenames(config.text('rename-command')).has(name)) return false;
  const denial = findAclDenial(rights, {
    command,
    firstArgument: undefined,
    databases: () => [],
    keys: () => [],
    channels: () => [],
    readsAnyKey: () => false,
  });
  return denial === undefined;
}

/**
 * True if a Host header is `localhost` or an IP address. Any other name could belong to a website
 * that resolves it to this machine, to read the console through a local browser (DNS rebinding).
 */
export function isLiteralHost(host: string): boolean {
  return /^(localhost|[\d.]+|\[[\da-f:.]+\])(:\d+)?$/i.test(host);
}
