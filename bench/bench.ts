/**
 * Benchmarks Redynamo against other servers, or compares client routing strategies:
 *
 *   npm run bench                    one node, a ring, and redis-server if it is installed
 *   npm run bench -- --full          all workloads, value sizes and load levels
 *   npm run bench -- --commands      collections, transactions and scripts
 *   npm run bench -- --sustained 10  one workload for this many minutes, reporting every 10 s
 *   npm run bench -- --clients       a cluster client versus plain clients on a ring
 *
 *   [--only PATTERN]      run only the cases and servers that match this regular expression
 *   [--rate 5000,...]     open loop: commands per second, sent without waiting for replies
 *   [--against name=host:port[:pid,...]]   also benchmark this server; may be repeated
 *   [--over redis]        baseline server for ratios    [--report]  also write bench/results/
 *   [--seconds 1]  [--rounds 3]  [--connections 50]  [--keys 100000]  [--nodes 3]
 */

import { parseOptions, refuse } from '../spec/support/script-options.ts';
import { compareClients } from './clients.ts';
import { compare, type Match } from './comparison.ts';
import { Generator } from './generator.ts';
import { Meter } from './meter.ts';
import { reportCommands, reportComparison, reportTimelines } from './report.ts';
import { sustain } from './sustained.ts';
import {
  type Contender,
  contenders,
  eventLoopDelayMs,
  strangerOf,
  type Target,
} from './targets.ts';
import { type Case, casesFor, commandCases, titleOf } from './workloads.ts';

const { values } = parseOptions(import.meta.url, {
  full: { type: 'boolean', default: false },
  commands: { type: 'boolean', default: false },
  clients: { type: 'boolean', default: false },
  report: { type: 'boolean', default: false },
  only: { type: 'string' },
  sustained: { type: 'string' },
  rate: { type: 'string' },
  against: { type: 'string', multiple: true, default: [] },
  over: { type: 'string' },
  seconds: { type: 'string' },
  rounds: { type: 'string' },
  connections: { type: 'string', default: '50' },
  keys: { type: 'string', default: '100000' },
  nodes: { type: 'string', default: '3' },
});
/**
 * Default for --sustained: large values spread over all keys, which creates the most deferred
 * storage work.
 */
const sustainedOnly = '^SET 1024 B (P=16|.*/s) node$';
/**
 * Default for --commands. The ring runs only a few cases, to compare them with its own SET and
 * INCR.
 */
const commandsOnly = ' (node|redis)$|^(SET|INCR|HSET|30 INCR in Lua) P=\\d+ ring$';
const defaultOver = 'redis';

const nodes = above0('nodes', values.nodes);
await (values.clients ? runClients() : runServers());

async function runClients(): Promise<void> {
  const seconds = above0('seconds', values.seconds ?? '20');
  await compareClients({ nodes, seconds, rounds: above0('rounds', values.rounds ?? '5') });
}

async function runServers(): Promise<void> {
  const plan = planOf([...contenders(nodes), ...values.against.map(strangerOf)]);
  const targets = new Map<Contender, Target>();
  const generator = new Generator();
  try {
    for (const contender of new Set(plan.flatMap(({ of }) => of))) {
      targets.set(contender, await contender.start());
    }
    const matches = plan.map(({ item, of }) => ({
      item,
      targets: of.flatMap((contender) => targets.get(contender) ?? []),
    }));
    await measure(generator, matches);
    for (const target of targets.values()) await printEventLoopDelay(target);
  } finally {
    generator.stop();
    for (const target of targets.values()) await target.remove();
  }
}

interface Planned {
  readonly item: Case;
  readonly of: readonly Contender[];
}

function usualOnly(): string | undefined {
  if (values.sustained !== undefined) return sustainedOnly;
  return values.commands ? commandsOnly : undefined;
}

function planOf(all: readonly Contender[]): readonly Planned[] {
  const only = values.only ?? usualOnly();
  const pattern = only === undefined ? undefined : new RegExp(only);
  const rates = values.rate?.split(',').map((rate) => above0('rate', rate));
  const isWanted = (item: Case, { name, isExtra = false }: Contender): boolean =>
    pattern?.test(`${titleOf(item)} ${name}`) ?? (values.full || !isExtra);
  const cases = values.commands
    ? commandCases
    : casesFor(values.full || pattern !== undefined, rates);
  const plan = cases
    .map((item) => ({ item, of: all.filter((contender) => isWanted(item, contender)) }))
    .filter(({ of }) => of.length > 0);
  if (plan.length === 0) throw new Error(`no benchmark case matches ${only}`);
  return plan;
}

async function measure(generator: Generator, matches: readonly Match[]): Promise<void> {
  const meter = new Meter(generator, {
    connectionsCount: above0('connections', values.connections),
    keysCount: above0('keys', values.keys),
  });
  if (values.sustained !== undefined) {
    const timelines = await sustain(meter, matches, above0('sustained', values.sustained));
    if (values.report) reportTimelines(timelines);
    return;
  }
  const names = matches.flatMap(({ targets }) => targets.map(({ name }) => name));
  const options = {
    seconds: above0('seconds', values.seconds ?? '1'),
    rounds: above0('rounds', values.rounds ?? '3'),
    over: values.over ?? names.find((name) => name === defaultOver) ?? names[0] ?? '',
  };
  const findings = await compare(meter, matches, options);
  if (values.report) (values.commands ? reportCommands : reportComparison)(findings, options);
}

async function printEventLoopDelay(target: Target): Promise<void> {
  const delayMs = await eventLoopDelayMs(target);
  if (!Number.isNaN(delayMs)) {
    console.log(`${target.name}: p99 event loop delay since startup is ${delayMs} ms`);
  }
}

function above0(name: string, text: string): number {
  const number = Number(text);
  if (!(number > 0)) refuse(`--${name} takes a number above 0, got ${text}`);
  return number;
}
