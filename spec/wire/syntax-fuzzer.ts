/**
 * Generates random requests from the `syntax` of each data command: options in any order, mixed
 * case, missing or extra arguments, boundary values and keys of every type. Blocking commands,
 * nondeterministic commands and commands with their own generator are excluded.
 */
import * as fc from 'fast-check';
import { commandTable } from '../../lib/commands/dispatch/table.ts';
import { parseSyntax, type SyntaxArgument } from '../../lib/commands/server/syntax.ts';

const { raw } = String;

/** Setup script that creates a key of each type. The keys `x` and `y` are left unset. */
export const createKeysScript = raw`
  SET s "Hello World"
  SET n 10
  HSET h a 1 b x "" 2.5
  RPUSH l a b c a 1
  SADD u 1 2 3
  SADD v a b 1
  ZADD z 1 a 2 b 2 c -inf d
  GEOADD g 13.361389 38.115556 a 15.087269 37.502669 b
  XADD t 1-1 a 1
  XADD t 2-0 b 2
  XGROUP CREATE t g 0
  PFADD p a b`;

const anyKey = fc.constantFrom(...'snhluvzgtpxy');
/** The one-letter keys of the matching type for each command group. */
const keysOfType: { readonly [group: string]: string } = {
  string: 'sn',
  bitmap: 'sn',
  hash: 'h',
  list: 'l',
  set: 'uv',
  'sorted-set': 'z',
  geo: 'g',
  stream: 't',
};
const number = fc.oneof(
  { arbitrary: fc.constantFrom('0', '1', '2', '-1', '3'), weight: 3 },
  fc.constantFrom('9223372036854775807', '-9223372036854775808', '9223372036854775808'),
  fc.constantFrom('x', '""', '01', '+1', '1e3', '1.5', '" 1"', '-0'),
);
const double = fc.oneof(
  { arbitrary: fc.constantFrom('0', '1', '2.5', '-1', '3'), weight: 3 },
  fc.constantFrom('inf', '-inf', 'nan', '1e3', '0x10', 'x', '""', '1e17', '.5'),
);
const text = fc.constantFrom('a', 'b', 'c', 'd', '1', '""', raw`"\x00\xff"`);
const bound = fc.constantFrom('0', '-1', '1', '(1', '-inf', '+inf', '-', '+', '[a', '(b', 'x');
const id = fc.constantFrom('1-1', '2-0', '2', '3-1', '0', '-', '+', '(1-1', '>', 'x');

/** Value generators by argument name. The first matching pattern is used. */
const placeholders: readonly (readonly [name: RegExp, values: fc.Arbitrary<string>])[] = [
  [/^(seconds|milliseconds)$/, fc.constantFrom('100000000', '200000000', '0', '-1', 'x')],
  [/^unix-time/, fc.constantFrom('33177117420', '1', '0', '-1', 'x', '9223372036854775807')],
  [/^(db|destination-db)$/, fc.constantFrom('0', '1', '-1', '99', 'x')],
  [/^digest$/, fc.constantFrom('f7042be43fb80714')],
  [/^field$/, fc.constantFrom('a', 'b', 'c', '""')],
  [/^group$/, fc.constantFrom('g', 'g', 'none')],
  [/^consumer$/, fc.constantFrom('c', 'd')],
  [/^longitude$/, fc.constantFrom('13.5', '0', '180', '181', 'x')],
  [/^latitude$/, fc.constantFrom('38', '0', '86', 'x')],
  [/^(radius|width|height)$/, fc.constantFrom('200', '0', '-1', '10000', 'x')],
  [/^encoding$/, fc.constantFrom('u8', 'i5', 'u63', 'i64', 'u64', 'x')],
  [/^(offset|bit)$/, fc.constantFrom('0', '1', '7', '-1', '2', 'x')],
  [/^(min|max|start|stop|end)$/, fc.oneof(bound, number)],
  [/id$|^threshold$/, id],
  [/^rank$/, fc.constantFrom('0', '1', '2', '-1', '-2', 'x')],
  [/^entries/, fc.constantFrom('0', '1', '3', '-1', '-2', 'x')],
  [/^(score|weight)$|^increment$/, double],
  [/^min-idle-time$/, fc.constantFrom('0', '100000000', 'x')],
  [/count|num|index|rank|len|limit|crement|entries|cursor/, number],
];

type Words = fc.Arbitrary<readonly string[]>;

interface Form {
  /** Number of times each repeatable argument appears. */
  readonly repeats: number;
  readonly key: fc.Arbitrary<string>;
}

function wordsOf(argument: SyntaxArgument, form: Form): Words {
  const { name, type, token, parts = [], multiple } = argument;
  if (multiple === true) {
    const once = wordsOf({ ...argument, multiple: false }, form);
    return fc
      .array(once, { minLength: form.repeats, maxLength: form.repeats })
      .map((all) => all.flat());
  }
  if (type === 'oneof') return withToken(token, fc.oneof(...parts.map((it) => wordsOf(it, form))));
  if (type === 'block') return withToken(token, sequence(parts, form));
  if (type === 'pure-token') return word(token ?? name).map((found) => [found]);
  if (/^num(keys|fields|ids)$/.test(name))
    return fc.constantFrom([`${form.repeats}`], [`${form.repeats}`], ['0'], ['x']);
  const [, values = text] = placeholders.find(([pattern]) => pattern.test(name)) ?? [];
  return withToken(
    token,
    (type === 'key' ? form.key : values).map((value) => [value]),
  );
}

function withToken(token: string | undefined, words: Words): Words {
  if (token === undefined) return words;
  return fc.tuple(word(token), words).map(([first, rest]) => [first, ...rest]);
}

function word(token: string): fc.Arbitrary<string> {
  return fc.constantFrom(token, token, token.toLowerCase());
}

/** Generates an argument list in which adjacent optional arguments appear in random order. */
function sequence(parts: readonly SyntaxArgument[], form: Form): Words {
  const groups: SyntaxArgument[][] = [];
  for (const part of parts) {
    const last = groups.at(-1);
    if (part.optional === true && last?.[0]?.optional === true) last.push(part);
    else groups.push([part]);
  }
  const words = groups.map((group): Words => {
    const all = group.map((part) => wordsOf(part, form));
    if (group[0]?.optional !== true) return fc.tuple(...all).map((found) => found.flat());
    return fc
      .shuffledSubarray(all)
      .chain((chosen) => fc.tuple(...chosen).map((found) => found.flat()));
  });
  return fc.tuple(...words).map((found) => found.flat());
}

/** Sometimes drops, duplicates or appends one argument. */
function maybeMalformed(words: Words): Words {
  const change = fc.constantFrom('none', 'none', 'none', 'none', 'drop', 'double', 'add');
  return fc.tuple(words, change, fc.nat(9), text).map(([all, how, at, more]) => {
    const index = at % Math.max(1, all.length);
    if (how === 'drop') return all.toSpliced(index, 1);
    if (how === 'double') return all.toSpliced(index, 0, ...all.slice(index, index + 1));
    return how === 'add' ? [...all, more] : all;
  });
}

const groups = 'string bitmap hash set list sorted-set stream geo'.split(' ');
const extraCommands = 'exists type touch del unlink persist rename renamenx copy move'.split(' ');
/**
 * Commands with random or time-dependent replies, plus SETBIT and SETRANGE, which could create huge
 * strings.
 */
const excluded =
  /^(.*rand.*|spop|xinfo|xpending|xautoclaim|xclaim|.*scan|lcs|setbit|setrange|hp?ttl|hp?expiretime|delifeq)$/;
/** Commands whose reply order is unspecified. */
const unordered = /^(smembers|sunion|sinter|sdiff|hgetall|hkeys|hvals)$/;

const rows = commandTable
  .filter(({ group, name }) => groups.includes(group) || extraCommands.includes(name))
  .filter(({ name, flags }) => !excluded.test(name) && !flags.includes('blocking'))
  .flatMap(({ name, group, syntax, since, subcommands = [] }) =>
    subcommands.length === 0
      ? [{ name, group, syntax, since }]
      : subcommands.map((row) => ({
          name: `${name} ${row.name}`,
          group,
          syntax: row.syntax,
          since,
        })),
  )
  .filter(({ name }) => !name.endsWith(' help'));

/** Options that Redis 7.0 lacks. */
const newerOptions =
  / \| (IF\w+ \w+|DIFF1?|ANDOR|ONE)\b| \[(WITHSCORE|KEEPREF \| DELREF \| ACKED)\]/g;
const olderRows = rows
  .filter(({ since }) => since < '7.2')
  .map((row) => ({ ...row, syntax: row.syntax.replace(newerOptions, '') }));
const newerRows = rows.filter(
  ({ since, syntax }) => since >= '7.2' || syntax.search(newerOptions) >= 0,
);

function randomCommands(chosen: typeof rows): fc.Arbitrary<string[]> {
  const request = fc
    .tuple(fc.constantFrom(...chosen), fc.constantFrom(1, 1, 2, 3))
    .chain(([{ name, group, syntax }, repeats]) => {
      const own = fc.constantFrom(...(keysOfType[group] ?? 'snhluvzgt'));
      const key = fc.oneof({ arbitrary: own, weight: 3 }, anyKey);
      const words = maybeMalformed(sequence(parseSyntax(syntax), { repeats, key }));
      const start = `${unordered.test(name) ? '@' : ''}${name.toUpperCase()}`;
      return words.map((found) => [start, ...found].join(' '));
    })
    // Auto-generated stream IDs depend on the clock, so they differ between servers.
    .filter((line) => !/^XADD.* \*( |$)/.test(line));
  return fc.array(request, { minLength: 10, maxLength: 40, size: 'max' });
}

/** Random sequences of Redis 7.0 commands, to run after `createKeysScript`. */
export const randomCommandsFromSyntax: fc.Arbitrary<string[]> = randomCommands(olderRows).map(
  (lines) =>
    // Redis 7.0 rejects the arity of these requests, and later versions their syntax.
    lines.filter((line) => !/^Z(REV)?RANK( \S+){3}/.test(line)),
);
/** Likewise, for the commands and options that were added later. */
export const randomNewerCommands: fc.Arbitrary<string[]> = randomCommands(newerRows);

/** A script that reads every key, for comparing the final state. */
export const readAllKeysScript = [...'snhluvzgtpxy']
  .flatMap((name) => [
    ...[`TYPE ${name}`, `GET ${name}`, `@HGETALL ${name}`, `LRANGE ${name} 0 -1`],
    ...[`@SMEMBERS ${name}`, `ZRANGE ${name} 0 -1 WITHSCORES`, `XRANGE ${name} - +`],
    `XINFO GROUPS ${name}`,
  ])
  .join('\n');
