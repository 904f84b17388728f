/** Generates sections of the manual from the code. `npm run readme` writes them to the pages. */
import type { Command } from '../../lib/commands/core/command.ts';
import { commandTable } from '../../lib/commands/dispatch/table.ts';
import type { CommandGroup } from '../../lib/commands/metadata/command-metadata.ts';
import { errorPrefixes } from '../../lib/commands/protocol/error-prefixes.ts';
import { directives } from '../../lib/server/config/directives.ts';
import { directiveTitles, withSizeUnits } from '../../lib/server/config/help.ts';
import { unsupportedDirectives } from '../../lib/server/config/redis-directives.ts';
import {
  commandSpeedSection,
  costSection,
  faultSection,
  headlineSection,
  monthsSection,
  resultSection,
  speedSection,
} from './measured-tables.ts';
import { metricsSection } from './metrics-reference.ts';

/** Command group titles in page order. The type ensures that every group has one. */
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

function formatCommandNames({ name, subcommands = [] }: Command): string {
  const words = subcommands.filter((row) => row.name !== 'help').map((row) => row.name);
  return `\`${[name, words.join(' | ')].join(' ').trim().toUpperCase()}\``;
}

function commandSection(): string {
  return Object.entries(titles)
    .map(([group, title]) => {
      const rows = commandTable.filter((row) => row.group === group);
      return `**${title}**: ${rows.map(formatCommandNames).join(' · ')}`;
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
  return errorPrefixes
    .flatMap(({ code, text, meaning, libraries }) => [
      `## ${code}`,
      ...(text === '...' ? [] : [`Example: \`-${code} ${text}\``]),
      meaning,
      ...(libraries === undefined ? [] : [libraries]),
    ])
    .join('\n\n');
}

function directiveSection(): string {
  return directives
    .map(({ name, default: value, summary, mutable }) => {
      const notes = [
        value === '' ? 'empty' : `\`${withSizeUnits(value)}\``,
        ...(mutable ? ['CONFIG SET'] : []),
      ];
      const title = directiveTitles[name];
      const heading = title === undefined ? '' : `\n### ${title}\n\n`;
      return `${heading}- \`${name}\` (${notes.join(', ')}): ${summary}`;
    })
    .join('\n')
    .trim();
}

/** Lists the rejected Redis directives. Directives with the same advice share a row. */
function redisDirectiveSection(): string {
  const names = new Map<string, string[]>();
  for (const { name, aliases = [], advice } of unsupportedDirectives) {
    names.set(advice, [...(names.get(advice) ?? []), ...[name, ...aliases]]);
  }
  const rows = [...names].map(
    ([instead, group]) => `| ${group.map((name) => `\`${name}\``).join(', ')} | ${instead} |`,
  );
  return `| Directive | Reason or alternative |\n| --- | --- |\n${rows.join('\n')}`;
}

interface Section {
  readonly name: string;
  readonly page: string;
  readonly generate: () => string;
}

const benchmarkPage = 'docs/reference/benchmarks.md';
/** The reports in bench/results whose whole table appears on that page. */
const quotedResults = [
  'jobs',
  'failover',
  'regions-latency',
  'regions-visibility',
  'regions-jobs',
  'regions-fill',
  'large-keys-load',
  'large-keys-removals',
  'large-keys-copies',
  'large-keys-strings',
  'large-keys-bits',
  'scaling',
  'import',
  'eviction-size',
  'eviction-hits',
  'membership',
];

export const sections: readonly Section[] = [
  { name: 'errors', page: 'docs/reference/errors.md', generate: errorSection },
  { name: 'commands', page: 'docs/reference/commands.md', generate: commandSection },
  { name: 'dynamo', page: 'docs/reference/dyn-commands.md', generate: dynamoSection },
  { name: 'directives', page: 'docs/reference/configuration.md', generate: directiveSection },
  {
    name: 'redis-directives',
    page: 'docs/reference/configuration.md',
    generate: redisDirectiveSection,
  },
  { name: 'metrics', page: 'docs/reference/metrics.md', generate: metricsSection },
  { name: 'faults', page: 'docs/internals/testing.md', generate: faultSection },
  { name: 'months', page: 'docs/internals/testing.md', generate: monthsSection },
  { name: 'cost', page: benchmarkPage, generate: costSection },
  { name: 'speed', page: benchmarkPage, generate: speedSection },
  { name: 'command-speed', page: benchmarkPage, generate: commandSpeedSection },
  ...quotedResults.map((name) => ({
    name,
    page: benchmarkPage,
    generate: () => resultSection(name),
  })),
  { name: 'headline', page: 'README.md', generate: headlineSection },
];

/** Returns `text` with the content between the section's two markers regenerated. */
export function withSection(text: string, { name, page, generate }: Section): string {
  const [head, tail] = [`<!-- ${name} -->\n`, `<!-- /${name} -->`];
  const [from, to] = [text.indexOf(head) + head.length, text.indexOf(tail)];
  if (from < head.length || to < from)
    throw new Error(`${page} has no markers for the ${name} section`);
  return `${text.slice(0, from)}\n${generate()}\n\n${text.slice(to)}`;
}
