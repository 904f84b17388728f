/**
 * Benchmarks Redynamo against other servers, or compares client routing strategies:
 *
 *   npm run bench                    one node, a ring, and redis-server if it is installed
 *   npm run bench -- --full          all workloads, value sizes and load levels
 *   npm run bench -- --commands      collections, transactions and scripts
 *   npm run bench -- --core          common commands, against durable Redis and Kvrocks
 *   npm run bench -- --sustained 10  one workload for this many minutes, reporting every 10 s
 *   npm run bench -- --clients       a cluster client versus plain clients on a ring
 *
 *   [--only PATTERN]      run only the cases and servers that match this regular expression
 *   [--targets node,ring,...]  [--workloads SET,HSET,...]  [--pipelines 1,16]
 *   [--build [label=]COMMIT|FILE]   also benchmark another Redynamo build; may be repeated
 *   [--counters]          also report Redynamo's allocation and peer frames per command
 *   [--kvrocks FILE]      the Kvrocks executable, if it is not on PATH
 *   [--warm-up 50000]     commands before each case of --commands and --core
 *   [--rate 5000,...]     open loop: commands per second, sent without waiting for replies
 *   [--against name=host:port[:pid,...]]   also benchmark this server; may be repeated
 *   [--over redis]        baseline server for ratios    [--report]  also write bench/results/
 *   [--seconds 1]  [--rounds 3]  [--connections 50]  [--keys 100000]  [--nodes 3]
 *
 * --core defaults to --keys 10000 --warm-up 20000.
 */

import { exitWithUsageError, parseOptions } from '../spec/support/script-options.ts';
import { resolveBuild } from './builds.ts';
import { compareClients } from './clients.ts';
import { commandWorkloads, coreWorkloads } from './commands.ts';
import { type CaseTargets, compareServers } from './comparison.ts';
import { LoadGenerator } from './generator.ts';
import { defaultWarmUpCommands, Meter } from './meter.ts';
import { parsePipelines, parsePositive, selectByName } from './options.ts';
import { Probe } from './probe.ts';
import { reportCommands, reportComparison, reportTimelines } from './report.ts';
import { runSustainedLoad } from './sustained.ts';
import {
  builtInTargets,
  eventLoopDelayMs,
  parseExternalTarget,
  type Target,
  type TargetFactory,
  targetKind,
} from './targets.ts';
import { type BenchmarkCase, commandCases, formatCaseTitle, selectCases } from './workloads.ts';

const { values } = parseOptions(import.meta.url, {
  full: { type: 'boolean', default: false },
  commands: { type: 'boolean', default: false },
  core: { type: 'boolean', default: false },
  counters: { type: 'boolean', default: false },
  clients: { type: 'boolean', default: false },
  report: { type: 'boolean', default: false },
  only: { type: 'string' },
  targets: { type: 'string' },
  workloads: { type: 'string' },
  pipelines: { type: 'string' },
  kvrocks: { type: 'string' },
  'warm-up': { type: 'string' },
  build: { type: 'string', multiple: true, default: [] },
  sustained: { type: 'string' },
  rate: { type: 'string' },
  against: { type: 'string', multiple: true, default: [] },
  over: { type: 'string' },
  seconds: { type: 'string' },
  rounds: { type: 'string' },
  connections: { type: 'string', default: '50' },
  keys: { type: 'string' },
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
const coreTargets = ['node', 'ring', 'redis-aof', 'redis-replicas', 'kvrocks'];
const coreWarmUpCommands = 20_000;
const defaultBaseline = 'redis';

const nodes = parsePositive('nodes', values.nodes);
const keysCount = parsePositive('keys', values.keys ?? (values.core ? '10000' : '100000'));
const builds = values.build.map(resolveBuild);
const externalTargets = values.against.map(parseExternalTarget);
await (values.clients ? runClients() : runServers());

async function runClients(): Promise<void> {
  const seconds = parsePositive('seconds', values.seconds ?? '20');
  await compareClients({ nodes, seconds, rounds: parsePositive('rounds', values.rounds ?? '5') });
}

async function runServers(): Promise<void> {
  const probe = values.counters ? new Probe('counters') : undefined;
  const builtIn = builtInTargets({ nodes, builds, probe, kvrocksProgram: values.kvrocks });
  const plan = buildPlan([...builtIn, ...externalTargets]);
  const targets = new Map<TargetFactory, Target>();
  const generator = new LoadGenerator();
  try {
    for (const contender of new Set(plan.flatMap(({ servers }) => servers))) {
      const { name, unavailable } = contender;
      if (unavailable === undefined) targets.set(contender, await contender.start());
      else if (values.targets === undefined) console.log(`${name} is skipped: ${unavailable}`);
      else exitWithUsageError(`${name} is unavailable: ${unavailable}`);
    }
    const matches = plan.map(({ item, servers }) => ({
      item,
      targets: servers.flatMap((contender) => targets.get(contender) ?? []),
    }));
    const warmUp = values['warm-up'] ?? (values.core ? coreWarmUpCommands : defaultWarmUpCommands);
    const meter = new Meter(generator, {
      connectionsCount: parsePositive('connections', values.connections),
      keysCount,
      warmUpCommands: parsePositive('warm-up', String(warmUp)),
    });
    await measure(meter, matches);
    if (meter.errorsCount > 0) {
      console.error(`${meter.errorsCount} commands failed and were not counted`);
      process.exitCode = 1;
    }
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
  if (values.core || (values.targets ?? values.workloads) !== undefined) return undefined;
  if (values.sustained !== undefined) return sustainedFilter;
  return values.commands ? commandsFilter : undefined;
}

function listCases(isFull: boolean): readonly BenchmarkCase[] {
  const pipelines = values.pipelines === undefined ? undefined : parsePipelines(values.pipelines);
  if (values.core) return commandCases(coreWorkloads(keysCount), pipelines);
  if (values.commands) return commandCases(commandWorkloads, pipelines);
  const rates = values.rate?.split(',').map((rate) => parsePositive('rate', rate));
  return selectCases(isFull, rates, pipelines);
}

function runsWithoutFilter(target: TargetFactory): boolean {
  if (values.full || values.targets !== undefined || externalTargets.includes(target)) return true;
  return values.core ? coreTargets.includes(targetKind(target.name)) : target.isExtra !== true;
}

function buildPlan(all: readonly TargetFactory[]): readonly PlannedCase[] {
  const only = values.only ?? defaultFilter();
  const pattern = only === undefined ? undefined : new RegExp(only);
  const isWanted = (item: BenchmarkCase, target: TargetFactory): boolean =>
    pattern?.test(`${formatCaseTitle(item)} ${targetKind(target.name)}`) ??
    runsWithoutFilter(target);
  const targets = selectByName('targets', values.targets, all, ({ name }) => targetKind(name));
  const listed = listCases(values.full || (only ?? values.workloads) !== undefined);
  const cases = selectByName('workloads', values.workloads, listed, (item) => item.workload.name);
  const plan = cases
    .map((item) => ({ item, servers: targets.filter((contender) => isWanted(item, contender)) }))
    .filter(({ servers }) => servers.length > 0);
  if (plan.length === 0) throw new Error(`no benchmark case matches ${only}`);
  return plan;
}

async function measure(meter: Meter, matches: readonly CaseTargets[]): Promise<void> {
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
  const commonBaseline = names.includes(defaultBaseline) ? defaultBaseline : names[0];
  const options = {
    seconds: parsePositive('seconds', values.seconds ?? '1'),
    rounds: parsePositive('rounds', values.rounds ?? '3'),
    baseline: values.over ?? (values.core ? undefined : commonBaseline),
    baselineBuild: builds[0]?.label,
    hasCounters: values.counters,
  };
  const results = await compareServers(meter, matches, options);
  if (!values.report) return;
  if (values.core) reportCommands('core', results, options);
  else if (values.commands) reportCommands('commands', results, options);
  else reportComparison(results, options);
}

async function printEventLoopDelay(target: Target): Promise<void> {
  const delayMs = await eventLoopDelayMs(target);
  if (!Number.isNaN(delayMs)) {
    console.log(`${target.name}: p99 event loop delay since startup is ${delayMs} ms`);
  }
}
