/**
 * The ACL command, which manages users. Rules are parsed and evaluated in `redis/acl/`.
 */

import { lowerAscii } from '../../base/ascii.ts';
import { RedisError } from '../../base/errors.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import { categories } from '../../redis/acl/catalogue.ts';
import { describeSelector, describeUserFlags } from '../../redis/acl/description.ts';
import { joinSelectors } from '../../redis/acl/permissions.ts';
import { hasSpaces, type Selector } from '../../redis/acl/selector.ts';
import { DoubleReply, MapReply, ok, type Reply, SetReply } from '../../redis/resp/reply.ts';
import type { Command, CommandContext, Handler } from '../core/command.ts';
import type { UserUpdate } from '../core/deps.ts';
import { helpSubcommand } from '../core/help.ts';
import { argument, isKeyword, parseClampedInteger } from '../protocol/arguments.ts';
import { wrongArgumentCount, wrongSubcommand } from '../protocol/errors.ts';
import { isRedis74 } from '../protocol/redis-version.ts';
import { type AclFile, defaultUserName, type User } from '../session/users.ts';
import { disconnectForbiddenSubscribers, disconnectUser } from './disconnection.ts';
import { checkCommandPermissions } from './permissions.ts';

const latin1 = (text: string): Buffer => Buffer.from(text, 'latin1');

const wordsOf = (args: readonly Buffer[], from: number): string[] =>
  args.slice(from).map((argument) => argument.toString('latin1'));

/** Applies the rules atomically: if any rule is invalid, the user is unchanged. */
function setUser({ deps, session }: CommandContext, args: readonly Buffer[]): MaybePromise<Reply> {
  const { users, clients } = deps.connections;
  const { ringUsers } = deps.cluster;
  const [name = '', ...words] = wordsOf(args, 2);
  if (hasSpaces(name))
    throw new RedisError("ERR Usernames can't contain spaces or null characters");
  const { rules, unclosed } = joinSelectors(words);
  if (unclosed !== undefined) {
    const at = latin1(unclosed);
    throw new RedisError(`ERR Unmatched parenthesis in acl selector starting at '${at}'.`);
  }
  const preview = () =>
    users.previewRules(name, rules, (rule, reason) => {
      throw new RedisError(`ERR Error in ACL SETUSER modifier '${latin1(rule)}': ${reason}`);
    });
  if (ringUsers === undefined) {
    disconnectForbiddenSubscribers(clients, users.set(name, preview(), rules), session);
    return ok;
  }
  const kind = rules.some((rule) => lowerAscii(rule) === 'reset') ? 'replace' : 'edit';
  const plan = (): readonly UserUpdate[] => {
    preview();
    return [{ name, kind, rules }];
  };
  return ringUsers.update(session, plan).then(() => ok);
}

const deletionOf = (name: string): UserUpdate => ({ name, kind: 'delete', rules: [] });

function deleteUsers(
  { deps, session }: CommandContext,
  args: readonly Buffer[],
): MaybePromise<Reply> {
  const { users, clients } = deps.connections;
  const { ringUsers } = deps.cluster;
  const names = wordsOf(args, 2);
  if (names.includes(defaultUserName)) {
    throw new RedisError("ERR The 'default' user cannot be removed");
  }
  if (ringUsers === undefined) {
    const removed = names.flatMap((name) => users.remove(name) ?? []);
    for (const user of removed) disconnectUser(clients, user, session);
    return removed.length;
  }
  let count = 0;
  const plan = (): readonly UserUpdate[] => {
    count = new Set(names.flatMap((name) => users.find(name) ?? [])).size;
    // A user that is unknown here may still be in another node's configuration.
    return names.map(deletionOf);
  };
  return ringUsers.update(session, plan).then(() => count);
}

function getUser({ deps }: CommandContext, args: readonly Buffer[]): Reply {
  const { users } = deps.connections;
  const user = users.find(argument(args, 2).toString('latin1'));
  if (user === undefined) return null;
  const entriesOf = (selector: Selector): readonly (readonly [string, Reply])[] => {
    const { commands, keys, channels, databases } = describeSelector(selector, users.catalogue);
    return [
      ['commands', latin1(commands)],
      ['keys', latin1(keys)],
      ['channels', latin1(channels)],
      ...(databases === '' ? [] : [['databases', databases] as const]),
    ];
  };
  const { passwords, selectors } = user.rights;
  const [root, ...others] = selectors;
  return new MapReply([
    ['flags', new SetReply(describeUserFlags(user.rights))],
    ['passwords', passwords],
    ...entriesOf(root),
    ['selectors', others.map((selector) => new MapReply(entriesOf(selector)))],
  ]);
}

function listCategories({ deps }: CommandContext, args: readonly Buffer[]): Reply {
  const [, , category] = args;
  if (category === undefined) return categories;
  if (args.length > 3) throw new RedisError(wrongSubcommand('acl', args[1]));
  const { catalogue } = deps.connections.users;
  const found = catalogue.categories.get(category.toString('latin1').toLowerCase());
  if (found === undefined) throw new RedisError(`ERR Unknown category '${category}'`);
  return catalogue.names.filter((name) => found.members.has(name));
}

const maxPasswordBits = 4096;

function generatePassword({ deps }: CommandContext, args: readonly Buffer[]): Reply {
  if (args.length > 3) throw new RedisError(wrongSubcommand('acl', args[1]));
  const bits = args[2] === undefined ? 256 : parseClampedInteger(args[2]);
  if (bits <= 0 || bits > maxPasswordBits) {
    throw new RedisError(
      'ERR ACL GENPASS argument must be the number of bits for the output password, a positive ' +
        `number up to ${maxPasswordBits}`,
    );
  }
  const digits = Math.ceil(bits / 4);
  return deps.system.random
    .bytes(Math.ceil(digits / 2))
    .toString('hex')
    .slice(0, digits);
}

/** Reports whether the user is allowed to run the command, without running it. */
function dryRun({ deps, commands, session }: CommandContext, args: readonly Buffer[]): Reply {
  const name = argument(args, 2);
  const request = args.slice(3);
  const user = deps.connections.users.find(name.toString('latin1'));
  if (user === undefined) throw new RedisError(`ERR User '${name}' not found`);
  const entry = commands.find(request);
  if (entry === undefined) throw new RedisError(`ERR Command '${request[0]}' not found`);
  if (!entry.accepts(request.length)) throw new RedisError(wrongArgumentCount(entry.fullName));
  const denial =
    user.restrictions && checkCommandPermissions(user.restrictions, entry, request, session);
  if (denial === undefined || denial.reason === 'any-key') return ok;
  if (denial.reason === 'command') {
    return `This user has no permissions to run the '${entry.fullName}' command`;
  }
  const object = denial.object.toString('latin1');
  const target =
    denial.reason === 'database' ? `database ${object}` : `the '${object}' ${denial.reason}`;
  return latin1(`This user has no permissions to access ${target}`);
}

function requireAclFile({ deps }: CommandContext): AclFile {
  const { file } = deps.connections.users;
  if (file !== undefined) return file;
  throw new RedisError(
    'ERR This Redis instance is not configured to use an ACL file. You may want to specify users ' +
      'via the ACL SETUSER command and then issue a CONFIG REWRITE (assuming you have a Redis ' +
      'configuration file set) in order to store users in the Redis configuration.',
  );
}

function load(call: CommandContext): MaybePromise<Reply> {
  const { deps, session } = call;
  const { users, clients } = deps.connections;
  const { ringUsers } = deps.cluster;
  const file = requireAclFile(call);
  if (ringUsers === undefined) {
    for (const user of users.load(file)) disconnectUser(clients, user, session);
    for (const user of users.all) disconnectForbiddenSubscribers(clients, user, session);
    return ok;
  }
  const loaded = users.read(file);
  const plan = (): readonly UserUpdate[] => [
    ...users.all.filter(({ name }) => !loaded.has(name)).map(({ name }) => deletionOf(name)),
    ...[...loaded].map(([name, { rules }]) => ({ name, kind: 'replace' as const, rules })),
  ];
  return ringUsers.update(session, plan).then(() => ok);
}

function save(call: CommandContext): Reply {
  call.deps.connections.users.save(requireAclFile(call));
  return ok;
}

const defaultLogEntries = 10;

function log({ deps }: CommandContext, args: readonly Buffer[]): Reply {
  if (args.length > 3) throw new RedisError(wrongSubcommand('acl', args[1]));
  const [, , option] = args;
  const { users } = deps.connections;
  const { system } = deps;
  if (isKeyword(option, 'reset')) {
    users.log.reset();
    return ok;
  }
  const count = option === undefined ? defaultLogEntries : Math.max(0, parseClampedInteger(option));
  const nowMs = system.clock.monotonicMs();
  const toUnixMs = (atMs: number): number => Math.round(system.clock.wallMs() - nowMs + atMs);
  return users.log.entries.slice(0, count).map(
    (entry) =>
      new MapReply([
        ['count', entry.count],
        ['reason', entry.reason],
        ['context', entry.context],
        ['object', latin1(entry.object)],
        ['username', latin1(entry.user)],
        ['age-seconds', new DoubleReply(Math.round(nowMs - entry.atMs) / 1000)],
        ['client-info', entry.client],
        ...(isRedis74(deps)
          ? ([
              ['entry-id', entry.id],
              ['timestamp-created', toUnixMs(entry.createdAtMs)],
              ['timestamp-last-updated', toUnixMs(entry.atMs)],
            ] as const)
          : []),
      ]),
  );
}

const formatUser = ({ name, description }: User): Buffer => latin1(`user ${name} ${description}`);

const whoAmI: Handler = ({ session }) => latin1(session.user?.name ?? defaultUserName);

const own = { flags: ['noscript', 'loading', 'stale'], group: 'server', since: '6.0.0' } as const;
const adminDefaults = { ...own, flags: ['admin', 'noscript', 'loading', 'stale'] } as const;

const subcommands: readonly Command[] = [
  {
    ...adminDefaults,
    name: 'setuser',
    arity: -3,
    summary: 'Modify or create the rules for a specific ACL user',
    syntax: 'username [rule [rule ...]]',
    handler: setUser,
  },
  {
    ...adminDefaults,
    name: 'getuser',
    arity: 3,
    summary: 'Get the rules for a specific ACL user',
    syntax: 'username',
    handler: getUser,
  },
  {
    ...adminDefaults,
    name: 'deluser',
    arity: -3,
    summary: 'Remove the specified ACL users and the associated rules',
    syntax: 'username [username ...]',
    handler: deleteUsers,
  },
  {
    ...adminDefaults,
    name: 'list',
    arity: 2,
    summary: 'List the current ACL rules in ACL config file format',
    syntax: '',
    handler: ({ deps }) => deps.connections.users.all.map(formatUser),
  },
  {
    ...adminDefaults,
    name: 'users',
    arity: 2,
    summary: 'List the username of all the configured ACL rules',
    syntax: '',
    handler: ({ deps }) => deps.connections.users.all.map(({ name }) => latin1(name)),
  },
  {
    ...adminDefaults,
    name: 'load',
    arity: 2,
    summary: 'Reload the ACLs from the configured ACL file',
    syntax: '',
    handler: load,
  },
  {
    ...adminDefaults,
    name: 'save',
    arity: 2,
    summary: 'Save the current ACL rules in the configured ACL file',
    syntax: '',
    handler: save,
  },
  {
    ...adminDefaults,
    name: 'log',
    arity: -2,
    summary: 'List latest events denied because of ACLs in place',
    syntax: '[count | RESET]',
    handler: log,
  },
  {
    ...adminDefaults,
    name: 'dryrun',
    arity: -4,
    since: '7.0.0',
    summary: 'Return whether the user can execute the given command without executing it',
    syntax: 'username command [arg [arg ...]]',
    handler: dryRun,
  },
  {
    ...own,
    name: 'whoami',
    arity: 2,
    summary: 'Return the name of the user associated to the current connection',
    syntax: '',
    handler: whoAmI,
  },
  {
    ...own,
    name: 'cat',
    arity: -2,
    summary: 'List the ACL categories or the commands inside a category',
    syntax: '[categoryname]',
    handler: listCategories,
  },
  {
    ...own,
    name: 'genpass',
    arity: -2,
    summary: 'Generate a pseudorandom secure password to use for ACL users',
    syntax: '[bits]',
    handler: generatePassword,
  },
  helpSubcommand('server', '6.0.0'),
];

export const aclCommands: readonly Command[] = [
  {
    ...own,
    name: 'acl',
    arity: -2,
    flags: [],
    summary: 'A container for Access List Control commands',
    syntax: '',
    subcommands,
  },
];
