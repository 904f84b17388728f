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

import { exitWithUsageError, parseOptions } from '../spec/support/script-options.ts';
import { compareClients } from './clients.ts';
import { type CaseTargets, compareServers } from './comparison.ts';
import { LoadGenerator } from './generator.ts';
import { Meter } from './meter.ts';
import { reportCommands, reportComparison, reportTimelines } from './report.ts';
import { runSustainedLoad } from './sustained.ts';
import {
  builtInTargets,
  eventLoopDelayMs,
  parseExternalTarget,
  type Target,
  type TargetFactory,
} from './targets.ts';
import { type BenchmarkCase, commandCases, formatCaseTitle, selectCases } from './workloads.ts';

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
const sustainedFilter = '^SET 1024 B (P=16|.*/s) node$';
/**
 * Default for --commands. The ring runs only a few cases, to compare them with its own SET and
 * INCR.
 */
const commandsFilter = ' (node|redis)$|^(SET|INCR|HSET|30 INCR in Lua) P=\\d+ ring$';
const defaultBaseline = 'redis';

const nodes = parsePositive('nodes', values.nodes);
await (values.clients ? runClients() : runServers());

async function runClients(): Promise<void> {
  const seconds = parsePositive('seconds', values.seconds ?? '20');
  await compareClients({ nodes, seconds, rounds: parsePositive('rounds', values.rounds ?? '5') });
}

async function runServers(): Promise<void> {
  const plan = buildPlan([...builtInTargets(nodes), ...values.against.map(parseExternalTarget)]);
  const targets = new Map<TargetFactory, Target>();
  const generator = new LoadGenerator();
  try {
    for (const contender of new Set(plan.flatMap(({ servers }) => servers))) {
      targets.set(contender, await contender.start());
    }
    const matches = plan.map(({ item, servers }) => ({
      item,
      targets: servers.flatMap((contender) => targets.get(contender) ?? []),
    }));
    await measure(generator, matches);
    for (const target of targets.values()) await printEventLoopDelay(target);
  } finally {
    generator.stop();
    for (const target of targets.values()) await target.remove();
  }
}

interface PlannedCase {
  readonly item: BenchmarkCase;
  readonly servers: readonly TargetFactory[];
}

function defaultFilter(): string | undefined {
  if (values.sustained !== undefined) return sustainedFilter;
  return values.commands ? commandsFilter : undefined;
}

function buildPlan(all: readonly TargetFactory[]): readonly PlannedCase[] {
  const only = values.only ?? defaultFilter();
  const pattern = only === undefined ? undefined : new RegExp(only);
  const rates = values.rate?.split(',').map((rate) => parsePositive('rate', rate));
  const isWanted = (item: BenchmarkCase, { name, isExtra = false }: TargetFactory): boolean =>
    pattern?.test(`${formatCaseTitle(item)} ${name}`) ?? (values.full || !isExtra);
  const cases = values.commands
    ? commandCases
    : selectCases(values.full || pattern !== undefined, rates);
  const plan = cases
    .map((item) => ({ item, servers: all.filter((contender) => isWanted(item, contender)) }))
    .filter(({ servers }) => servers.length > 0);
  if (plan.length === 0) throw new Error(`no benchmark case matches ${only}`);
  return plan;
}

async function measure(generator: LoadGenerator, matches: readonly CaseTargets[]): Promise<void> {
  const meter = new Meter(generator, {
    connectionsCount: parsePositive('connections', values.connections),
    keysCount: parsePositive('keys', values.keys),
  });
  if (values.sustained !== undefined) {
    const timelines = await runSustainedLoad(
      meter,
      matches,
      parsePositive('sustained', values.sustained),
    );
    if (values.report) reportTimelines(timelines);
    return;
  }
  const names = matches.flatMap(({ targets }) => targets.map(({ name }) => name));
  const options = {
    seconds: parsePositive('seconds', values.seconds ?? '1'),
    rounds: parsePositive('rounds', values.rounds ?? '3'),
    baseline: values.over ?? names.find((name) => name === defaultBaseline) ?? names[0] ?? '',
  };
  const results = await compareServers(meter, matches, options);
  if (values.report) (values.commands ? reportCommands : reportComparison)(results, options);
}

async function printEventLoopDelay(target: Target): Promise<void> {
  const delayMs = await eventLoopDelayMs(target);
  if (!Number.isNaN(delayMs)) {
    console.log(`${target.name}: p99 event loop delay since startup is ${delayMs} ms`);
  }
}

function parsePositive(name: string, text: string): number {
  const number = Number(text);
  if (!(number > 0)) exitWithUsageError(`--${name} takes a number above 0, got ${text}`);
  return number;
}
