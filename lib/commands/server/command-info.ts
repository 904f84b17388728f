/**
 * COMMAND describes the command table to clients. Cluster clients (redis-py, go-redis) use it to
 * find the keys of a request, and redis-cli uses it for hints. The replies have the Redis 7 format
 * and are derived from the command table and `command-attributes.ts`.
 */
import { RedisError, syntaxError } from '../../base/errors.ts';
import { globMatches } from '../../base/glob.ts';
import { MapReply, type Reply, SetReply, SimpleString } from '../../redis/resp/reply.ts';
import { aclCategoriesOf } from '../acl/categories.ts';
import { keyAccessAt, keyAccessFlagsOf, overwriteAccess } from '../acl/key-access.ts';
import type { Command, CommandContext, CommandEntry } from '../core/command.ts';
import { helpSubcommand } from '../core/help.ts';
import { commandComplexities, commandTips } from '../metadata/command-attributes.ts';
import type { KeyPositions, KeywordSpec } from '../metadata/command-metadata.ts';
import { keysAfterNumkeys } from '../metadata/command-metadata.ts';
import { isKeyword } from '../protocol/arguments.ts';
import { parseSyntax, type SyntaxArgument } from './syntax.ts';

/** Ten fields: name, arity, flags, first, last, step, categories, tips, key specs, subcommands. */
function commandInfo(entry: CommandEntry): Reply {
  const { row, fullName } = entry;
  const keys = row.keys ?? row.channels;
  const subcommands = entry.subcommands.entries.map(commandInfo);
  return [
    fullName,
    row.arity,
    simpleStringSet(row.flags),
    keys?.first ?? 0,
    keys?.last ?? 0,
    keys?.step ?? 0,
    simpleStringSet(aclCategoriesOf(entry).map((category) => `@${category}`)),
    new SetReply(commandTips.get(fullName) ?? []),
    new SetReply([
      ...(keys === undefined ? [] : keySpecs(entry, keys)),
      ...(row.keyCountAt === undefined ? [] : [countedKeySpec(entry, row.keyCountAt)]),
      ...(row.keysAfter === undefined ? [] : [keywordKeySpec(row.keysAfter, streamKeysRange)]),
      ...(row.targetsAfter ?? []).map((word) => keywordKeySpec(word, destinationRange)),
    ]),
    subcommands.length === 0 ? new SetReply([]) : subcommands,
  ];
}

function simpleStringSet(texts: readonly string[]): SetReply {
  return new SetReply(texts.map((text) => new SimpleString(text)));
}

function keySpecs(entry: CommandEntry, keys: KeyPositions): readonly Reply[] {
  const known = keyAccessFlagsOf(entry);
  const accesses = entry.row.keyCountAt === undefined ? known : known.slice(0, -1);
  return accesses.map((access, at) => {
    const first = keys.first + at;
    // Each spec covers one key, except the last, which covers all remaining keys.
    const toLast = keys.last < 0 ? keys.last : keys.last - first;
    return new MapReply([
      ['flags', simpleStringSet(access)],
      ['begin_search', spec('index', [['index', first]])],
      [
        'find_keys',
        spec('range', [
          ['lastkey', at === accesses.length - 1 ? toLast : 0],
          ['keystep', keys.step],
          ['limit', 0],
        ]),
      ],
    ]);
  });
}

/** Builds the key spec for keys that follow a `numkeys` argument. */
function countedKeySpec(entry: CommandEntry, countAt: number): Reply {
  return new MapReply([
    ['flags', simpleStringSet(keyAccessFlagsOf(entry).at(-1) ?? [])],
    ['begin_search', spec('index', [['index', countAt]])],
    [
      'find_keys',
      spec('keynum', [
        ['keynumidx', 0],
        ['firstkey', 1],
        ['keystep', entry.row.countedKeyStep ?? 1],
      ]),
    ],
  ]);
}

interface KeywordRange {
  readonly access: readonly string[];
  readonly last: number;
  readonly limit: number;
}

/**
 * Key ranges after a keyword: half of the remaining arguments (STREAMS), or one destination
 * (STORE).
 */
const streamKeysRange: KeywordRange = { access: ['RO', 'access'], last: -1, limit: 2 };
const destinationRange: KeywordRange = { access: overwriteAccess, last: 0, limit: 0 };

function keywordKeySpec({ word, from }: KeywordSpec, { access, last, limit }: KeywordRange): Reply {
  return new MapReply([
    ['flags', simpleStringSet(access)],
    [
      'begin_search',
      spec('keyword', [
        ['keyword', word.toUpperCase()],
        ['startfrom', from],
      ]),
    ],
    [
      'find_keys',
      spec('range', [
        ['lastkey', last],
        ['keystep', 1],
        ['limit', limit],
      ]),
    ],
  ]);
}

function spec(type: string, fields: readonly (readonly [string, string | number])[]): Reply {
  return new MapReply([
    ['type', type],
    ['spec', new MapReply(fields)],
  ]);
}

function commandDocs(entry: CommandEntry): Reply {
  const { row, fullName, subcommands } = entry;
  const parts = parseSyntax(row.syntax);
  const entries: (readonly [Reply, Reply])[] = [
    ['summary', row.summary],
    ['since', row.since],
    ['group', row.group],
    ['complexity', commandComplexities.get(fullName) ?? 'O(1)'],
  ];
  if (parts.length > 0) entries.push(['arguments', parts.map(argumentDocs)]);
  if (subcommands.entries.length > 0) {
    const docs = subcommands.entries.map((sub) => [sub.fullName, commandDocs(sub)] as const);
    entries.push(['subcommands', new MapReply(docs)]);
  }
  return new MapReply(entries);
}

function argumentDocs(argument: SyntaxArgument): Reply {
  const { name, type, token, optional, multiple, repeatsToken, parts } = argument;
  const flags = [
    ...(optional ? ['optional'] : []),
    ...(multiple ? ['multiple'] : []),
    ...(repeatsToken ? ['multiple_token'] : []),
  ];
  const entries: (readonly [Reply, Reply])[] = [
    ['name', name],
    ['type', type],
  ];
  if (type === 'key') entries.push(['key_spec_index', 0]);
  if (token !== undefined) entries.push(['token', token]);
  if (flags.length > 0) entries.push(['flags', simpleStringSet(flags)]);
  if (parts !== undefined) entries.push(['arguments', parts.map(argumentDocs)]);
  return new MapReply(entries);
}

function info({ commands }: CommandContext, args: readonly Buffer[]): Reply {
  if (args.length === 2) return commands.entries.map(commandInfo);
  return args.slice(2).map((name) => {
    const entry = commands.findByFullName(name.toString());
    return entry === undefined ? null : commandInfo(entry);
  });
}

function docs({ commands }: CommandContext, args: readonly Buffer[]): Reply {
  const chosen =
    args.length === 2
      ? commands.entries
      : args.slice(2).flatMap((name) => commands.findByFullName(name.toString()) ?? []);
  return new MapReply(chosen.map((entry) => [entry.fullName, commandDocs(entry)]));
}

type CommandFilter = (entry: CommandEntry) => boolean;

function parseFilter(kind: Buffer | undefined, value: Buffer): CommandFilter {
  if (isKeyword(kind, 'module')) return () => false;
  if (isKeyword(kind, 'aclcat')) {
    return (entry) => aclCategoriesOf(entry).some((category) => isKeyword(value, category));
  }
  if (isKeyword(kind, 'pattern')) {
    return ({ fullName }) => globMatches(value, Buffer.from(fullName), true);
  }
  throw new RedisError(syntaxError);
}

function list({ commands }: CommandContext, args: readonly Buffer[]): Reply {
  const [, , filterBy, kind, value] = args;
  if (filterBy === undefined) return commands.all.map(({ fullName }) => fullName);
  if (!isKeyword(filterBy, 'filterby') || value === undefined || args.length !== 5) {
    throw new RedisError(syntaxError);
  }
  return commands.all.filter(parseFilter(kind, value)).map(({ fullName }) => fullName);
}

const common = { flags: ['loading', 'stale'], group: 'server' } as const;

const subcommands: readonly Command[] = [
  {
    ...common,
    name: 'count',
    arity: 2,
    since: '2.8.13',
    summary: 'Get total number of commands',
    syntax: '',
    handler: ({ commands }) => commands.entries.length,
  },
  {
    ...common,
    name: 'info',
    arity: -2,
    since: '2.8.13',
    summary: 'Get array of specific command details, or all when no argument is given',
    syntax: '[command-name [command-name ...]]',
    handler: info,
  },
  {
    ...common,
    name: 'docs',
    arity: -2,
    since: '7.0.0',
    summary: 'Get array of specific command documentation',
    syntax: '[command-name [command-name ...]]',
    handler: docs,
  },
  {
    ...common,
    name: 'list',
    arity: -2,
    since: '7.0.0',
    summary: 'Get an array of command names',
    syntax: '[FILTERBY <MODULE module-name | ACLCAT category | PATTERN pattern>]',
    handler: list,
  },
  {
    ...common,
    name: 'getkeys',
    arity: -4,
    since: '2.8.13',
    summary: 'Extract keys given a full command',
    syntax: 'command [arg [arg ...]]',
    handler: getKeys,
  },
  {
    ...common,
    name: 'getkeysandflags',
    arity: -4,
    since: '7.0.0',
    summary: 'Extract keys and access flags given a full command',
    syntax: 'command [arg [arg ...]]',
    handler: getKeysAndFlags,
  },
  helpSubcommand('server', '5.0.0'),
];

// COMMAND GETKEYS and GETKEYSANDFLAGS report the keys of a request and how they are accessed.

/** Returns the keys of a request, or throws the same error as Redis if they cannot be extracted. */
function keysOf(entry: CommandEntry | undefined, request: readonly Buffer[]): readonly Buffer[] {
  if (entry === undefined) throw new RedisError('ERR Invalid command specified');
  const { keys, keysAfter, keyCountAt, flags } = entry.row;
  if (keys === undefined && keysAfter === undefined && keyCountAt === undefined) {
    throw new RedisError('ERR The command has no key arguments');
  }
  if (!entry.accepts(request.length)) {
    throw new RedisError('ERR Invalid number of arguments specified for command');
  }
  const found = entry.keysOf(request);
  const isComplete = keysAfter === undefined || found.length > 0;
  if (
    isComplete &&
    (keyCountAt === undefined || hasValidKeyCount(request, keyCountAt, entry.row.countedKeyStep))
  )
    return found;
  if (flags.includes('no_mandatory_keys')) return [];
  throw new RedisError('ERR Invalid arguments specified for command');
}

/** True if `numkeys` is positive and that many keys follow it. */
function hasValidKeyCount(request: readonly Buffer[], countAt: number, step?: number): boolean {
  const { length } = keysAfterNumkeys(request, countAt, step);
  return length > 0 && length === Number(request[countAt]);
}

function getKeys({ commands }: CommandContext, args: readonly Buffer[]): Reply {
  const request = args.slice(2);
  return keysOf(commands.find(request), request);
}

function getKeysAndFlags({ commands }: CommandContext, args: readonly Buffer[]): Reply {
  const request = args.slice(2);
  const entry = commands.find(request) as CommandEntry;
  return keysOf(entry, request).map((key, at) => {
    const access = keyAccessAt(entry, at, request);
    return [key, new SetReply(access.map((flag) => new SimpleString(flag)))];
  });
}

export const commandCommands: readonly Command[] = [
  {
    ...common,
    name: 'command',
    arity: -1,
    since: '2.8.13',
    summary: 'Get array of command details',
    syntax: '',
    subcommands,
    handler: ({ commands }) => commands.entries.map(commandInfo),
  },
];
