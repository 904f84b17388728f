/**
 * Checks requests against the ACL permissions of the connection's user, and formats Redis' errors
 * for denied requests.
 */

import { RedisError } from '../../base/errors.ts';
import {
  type AccessRequest,
  type ChannelAccessRequest,
  type Denial,
  findAclDenial,
  type KeyAccessRequest,
} from '../../redis/acl/access-check.ts';
import type { UserPermissions } from '../../redis/acl/permissions.ts';
import type { CommandContext, CommandEntry, QueuedCommand } from '../core/command.ts';
import { isKeyword } from '../protocol/arguments.ts';
import type { Session } from '../session/session.ts';
import { databasesOf, nextDatabase } from './database-access.ts';
import { keyAccessAt } from './key-access.ts';

/**
 * Returns the reason why the request is denied, or undefined if it is allowed. Unrestricted users
 * skip all checks.
 */
export function checkSessionPermissions(
  session: Pick<Session, 'user' | 'db' | 'queue'>,
  entry: CommandEntry,
  args: readonly Buffer[],
): Denial | undefined {
  const limits = session.user?.restrictions;
  return limits === undefined ? undefined : checkCommandPermissions(limits, entry, args, session);
}

/** Checks the commands of a transaction, each against the database in which it will run. */
export function checkExecPermissions(
  call: CommandContext,
  queue: readonly QueuedCommand[],
): readonly (Denial | undefined)[] {
  const { session } = call;
  const { db } = session;
  const denials = queue.map(({ entry, args }) => {
    const denial = checkSessionPermissions(session, entry, args);
    if (denial !== undefined || entry.fullName !== 'select') return denial;
    try {
      // SELECT is synchronous and changes only `session.db`, which is restored below.
      void entry.row.handler?.(call, args);
    } catch (error) {
      if (!(error instanceof RedisError)) throw error;
    }
    return undefined;
  });
  session.db = db;
  return denials;
}

export function checkCommandPermissions(
  limits: UserPermissions,
  entry: CommandEntry,
  args: readonly Buffer[],
  session: Pick<Session, 'db' | 'queue'>,
): Denial | undefined {
  return findAclDenial(limits, toAccessRequest(entry, args, session));
}

function toAccessRequest(
  entry: CommandEntry,
  args: readonly Buffer[],
  session: Pick<Session, 'db' | 'queue'>,
): AccessRequest {
  const { fullName, withoutAuth } = entry;
  return {
    command: withoutAuth ? undefined : fullName,
    firstArgument: args[1],
    databases: () => databasesOf(entry, args, nextDatabase(session)),
    keys: () => entry.keysOf(args).map((key, at) => keyUse(key, keyAccessAt(entry, at, args))),
    channels: () => channelsOf(fullName, args),
    readsAnyKey: () => fullName.startsWith('sort') && findSortPattern(args) !== undefined,
  };
}

const writeFlags = ['insert', 'delete', 'update'];

function keyUse(key: Buffer, access: readonly string[]): KeyAccessRequest {
  const writes = writeFlags.some((flag) => access.includes(flag));
  return { key, reads: access.includes('access'), writes };
}

function channelsOf(name: string, args: readonly Buffer[]): readonly ChannelAccessRequest[] {
  const last = name.endsWith('publish') ? 2 : args.length;
  if (!/^[sp]?(publish|subscribe)$/.test(name)) return [];
  const isPattern = name === 'psubscribe';
  return args.slice(1, last).map((channel) => ({ channel, isPattern }));
}

const asterisk = '*'.charCodeAt(0);

/** Returns the first SORT option that reads other keys, such as `BY weight_*` or `GET name_*`. */
function findSortPattern(args: readonly Buffer[]): 'BY' | 'GET' | undefined {
  for (let at = 2; at < args.length - 1; at += 1) {
    if (isKeyword(args[at], 'get')) return 'GET';
    if (isKeyword(args[at], 'by') && args[at + 1]?.includes(asterisk)) return 'BY';
    if (isKeyword(args[at], 'limit')) at += 2;
    else if (isKeyword(args[at], 'by') || isKeyword(args[at], 'store')) at += 1;
  }
  return undefined;
}

/** Returns the error message for a denied command that the client sent directly. */
export function aclDenialMessage(
  denial: Denial,
  entry: CommandEntry,
  args: readonly Buffer[],
): string {
  if (denial.reason === 'any-key') return sortDenialMessage(args);
  if (denial.reason === 'database') return 'NOPERM No permissions to access database';
  if (denial.reason === 'command') {
    return `NOPERM this user has no permissions to run the '${entry.fullName}' command`;
  }
  return (
    `NOPERM this user has no permissions to access one of the ${denial.reason}s used as ` +
    'arguments'
  );
}

function sortDenialMessage(args: readonly Buffer[]): string {
  return `ERR ${findSortPattern(args)} option of SORT denied due to insufficient ACL permissions.`;
}

const execDenialReasons = {
  'any-key': 'no permission to touch the specified keys',
  command: 'no permission to execute the command or subcommand',
  database: 'no permission to access the database',
  key: 'no permission to touch the specified keys',
  channel: 'no permission to access one of the channels used as arguments',
} as const;

/**
 * Returns the error message for a command whose permission was revoked between queueing and EXEC.
 */
export function execDenialMessage({ reason }: Denial): string {
  return (
    'NOPERM ACLs rules changed between the moment the transaction was accumulated and the EXEC ' +
    `call. This command is no longer allowed for the following reason: ${execDenialReasons[reason]}`
  );
}

const scriptDenialReasons = {
  command: "can't run this command or subcommand",
  database: "can't access the database",
  key: "can't access at least one of the keys mentioned in the command arguments",
  channel: "can't publish to the channel mentioned in the command",
} as const;

/** Returns the error message for a denied command called from a script. */
export function scriptDenialMessage(denial: Denial, args: readonly Buffer[]): string {
  if (denial.reason === 'any-key') return sortDenialMessage(args);
  return `ERR The user executing the script ${scriptDenialReasons[denial.reason]}`;
}
