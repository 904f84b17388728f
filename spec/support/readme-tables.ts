/** The parts of docs/ that are printed from tables; `npm run readme` puts them in place. */
import type { Command } from '../../lib/commands/core/command.ts';
import { commandTable } from '../../lib/commands/dispatch/table.ts';
import type { CommandGroup } from '../../lib/commands/metadata/command-metadata.ts';
import { errorPrefixes } from '../../lib/commands/protocol/error-prefixes.ts';
import { directives } from '../../lib/server/config/directives.ts';
import { unkeptDirectives } from '../../lib/server/config/redis-directives.ts';
import {
  commandSpeedSection,
  faultSection,
  headlineSection,
  monthsSection,
  speedSection,
} from './measured-tables.ts';

/** In the order of the page; the type makes sure that no group is left out. */
const titles: Readonly<Record<Exclude<CommandGroup, 'dynamo'>, string>> = {
  string: 'Strings',
  bitmap: 'Bitmaps',
  hyperloglog: 'HyperLogLogs',
  list: 'Lists',
  hash: 'Hashes',
  set: 'Sets',
  'sorted-set': 'Sorted sets',
  geo: 'Geospatial',
  stream: 'Streams',
  generic: 'Keys',
  transactions: 'Transactions',
  scripting: 'Scripts and functions',
  pubsub: 'Publish and subscribe',
  connection: 'Connection',
  server: 'Server',
  cluster: 'Cluster',
};

function namesIn({ name, subcommands = [] }: Command): string {
  const words = subcommands.filter((row) => row.name !== 'help').map((row) => row.name);
  return `\`${[name, words.join(' | ')].join(' ').trim().toUpperCase()}\``;
}

function commandSection(): string {
  return Object.entries(titles)
    .map(([group, title]) => {
      const rows = commandTable.filter((row) => row.group === group);
      return `**${title}**: ${rows.map(namesIn).join(' · ')}`;
    })
    .join('\n\n');
}

function dynamoSection(): string {
  return commandTable
    .filter((row) => row.group === 'dynamo')
    .flatMap(({ name, subcommands, ...row }) =>
      (subcommands ?? [{ name: '', ...row }]).map((sub) => ({
        usage: `${name} ${sub.name}`.trim().toUpperCase(),
        ...sub,
      })),
    )
    .filter(({ name }) => name !== 'help')
    .map(({ usage, syntax, summary }) => `- \`${`${usage} ${syntax}`.trim()}\`: ${summary}.`)
    .join('\n');
}

function errorSection(): string {
  const rows = errorPrefixes.map(({ code, text, meaning, libraries }) => {
    const words = libraries === undefined ? meaning : `${meaning} ${libraries}`;
    return `| \`-${code} ${text}\` | ${words} |`;
  });
  return `| error | meaning |\n| --- | --- |\n${rows.join('\n')}`;
}

/** What stands above the directives from this one on. */
const directiveTitles: { readonly [first: string]: string } = {
  bind: 'Clients',
  dir: 'Data, memory and log',
  'proto-max-bulk-len': 'Limits and diagnosis',
  'node-name': 'The ring',
};

/** Sizes as a configuration has them: 1073741824 is 1gb. */
function readable(value: string): string {
  return value.replaceAll(/\d{7,}/g, (digits) => {
    const megabytes = Number(digits) / 2 ** 20;
    if (!Number.isInteger(megabytes)) return digits;
    return megabytes % 1024 === 0 ? `${megabytes / 1024}gb` : `${megabytes}mb`;
  });
}

function directiveSection(): string {
  return directives
    .map(({ name, default: value, summary, mutable }) => {
      const notes = [
        value === '' ? 'empty' : `\`${readable(value)}\``,
        ...(mutable ? ['CONFIG SET'] : []),
      ];
      const title = directiveTitles[name];
      const heading = title === undefined ? '' : `\n### ${title}\n\n`;
      return `${heading}- \`${name}\` (${notes.join(', ')}): ${summary}`;
    })
    .join('\n')
    .trim();
}

/** What a redis.conf promises, and is not kept: those with the same answer in one row. */
function redisDirectiveSection(): string {
  const names = new Map<string, string[]>();
  for (const { name, aliases = [], instead } of unkeptDirectives) {
    names.set(instead, [...(names.get(instead) ?? []), ...[name, ...aliases]]);
  }
  const rows = [...names].map(
    ([instead, of]) => `| ${of.map((name) => `\`${name}\``).join(', ')} | ${instead} |`,
  );
  return `| directive | instead |\n| --- | --- |\n${rows.join('\n')}`;
}

interface Section {
  readonly name: string;
  readonly page: string;
  readonly make: () => string;
}

export const sections: readonly Section[] = [
  { name: 'errors', page: 'docs/reference/errors.md', make: errorSection },
  { name: 'commands', page: 'docs/reference/commands.md', make: commandSection },
  { name: 'dynamo', page: 'docs/reference/dyn-commands.md', make: dynamoSection },
  { name: 'directives', page: 'docs/reference/configuration.md', make: directiveSection },
  {
    name: 'redis-directives',
    page: 'docs/reference/configuration.md',
    make: redisDirectiveSection,
  },
  { name: 'faults', page: 'docs/internals/testing.md', make: faultSection },
  { name: 'months', page: 'docs/internals/testing.md', make: monthsSection },
  { name: 'speed', page: 'docs/reference/benchmarks.md', make: speedSection },
  { name: 'command-speed', page: 'docs/reference/benchmarks.md', make: commandSpeedSection },
  { name: 'headline', page: 'README.md', make: headlineSection },
];

/** The page `text` with the generated section between its two markers replaced. */
export function withSection(text: string, { name, page, make }: Section): string {
  const [head, tail] = [`<!-- ${name} -->\n`, `<!-- /${name} -->`];
  const [from, to] = [text.indexOf(head) + head.length, text.indexOf(tail)];
  if (from < head.length || to < from) throw new Error(`${page} has no place for the ${name}`);
  return `${text.slice(0, from)}\n${make()}\n\n${text.slice(to)}`;
}
