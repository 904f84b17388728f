/**
 * Profiles a node's main thread under load and breaks the time down by component:
 *
 *   npm run bench:profile [-- --seconds 8] [--report]
 *
 *   [--targets node,ring]  [--pipelines 16]
 *   [--workloads HSET,...]   workloads of `npm run bench -- --core` instead of GET and SET
 *   [--functions 30]         also list the functions with the most self time
 *   [--output DIR]           save each profile as a .cpuprofile file
 *
 * Time spent in `base` is attributed to the caller. LevelDB's background threads are not included.
 */

import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { SourceMap } from 'node:module';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { root } from '../spec/support/root.ts';
import { parseOptions } from '../spec/support/script-options.ts';
import { coreWorkloads } from './commands.ts';
import { LoadGenerator } from './generator.ts';
import { Meter } from './meter.ts';
import { parsePipelines, parsePositive, selectByName } from './options.ts';
import { Probe } from './probe.ts';
import { formatMarkdownTable, type Row } from './table.ts';
import { builtInTargets, type Target } from './targets.ts';
import { type BenchmarkCase, formatCaseTitle, type Workload } from './workloads.ts';

const { values } = parseOptions(import.meta.url, {
  seconds: { type: 'string', default: '8' },
  targets: { type: 'string' },
  workloads: { type: 'string' },
  pipelines: { type: 'string', default: '16' },
  functions: { type: 'string' },
  output: { type: 'string' },
  report: { type: 'boolean', default: false },
});
const seconds = parsePositive('seconds', values.seconds);

/** The format of a V8 CPU profile. */
interface Profile {
  readonly nodes: readonly {
    readonly id: number;
    readonly callFrame: {
      readonly functionName: string;
      readonly url: string;
      readonly lineNumber: number;
      readonly columnNumber: number;
    };
    readonly hitCount?: number;
    readonly children?: readonly number[];
  }[];
  readonly samples: readonly number[];
  readonly timeDeltas: readonly number[];
}

const components = {
  server: 'clients: reading requests, writing replies',
  commands: 'commands',
  coordinator: 'coordination, quorums',
  transport: 'peers: frames',
  replica: 'records: lookup, execution, encoding',
  antientropy: 'Merkle trees',
  storage: "batches, LevelDB's interface",
  node: "Node's streams and timers",
  native: 'outside JavaScript: sockets, the event loop',
  collector: 'garbage collector',
} as const;
type Component = keyof typeof components;

const componentByFolder: Readonly<Record<string, Component>> = {
  clients: 'server',
  resp: 'server',
  runtime: 'server',
  commands: 'commands',
  coordinator: 'coordinator',
  pipeline: 'coordinator',
  transactions: 'coordinator',
  leadership: 'coordinator',
  ring: 'coordinator',
  membership: 'coordinator',
  transport: 'transport',
  replica: 'replica',
  records: 'replica',
  collections: 'replica',
  causal: 'replica',
  strings: 'replica',
  antientropy: 'antientropy',
  engine: 'storage',
  'abstract-level': 'storage',
  'classic-level': 'storage',
};

const workloads: readonly Workload[] =
  values.workloads === undefined
    ? [
        { name: 'GET', reads: 1, keys: 'uniform' },
        { name: 'SET', reads: 0, keys: 'uniform' },
      ]
    : selectByName('workloads', values.workloads, coreWorkloads(10_000), ({ name }) => name);
const cases = workloads.flatMap((workload) =>
  parsePipelines(values.pipelines).map(
    (pipeline): BenchmarkCase => ({
      workload,
      valueBytes: 100,
      pace: { kind: 'closed', pipeline },
    }),
  ),
);
const targetTitles: Readonly<Record<string, string>> = { node: 'one node', ring: 'one of 3' };

const heading = `# Bench: profile

Mean time on one node's main thread, in microseconds per command served by the whole ring. In a
three-node ring, each node coordinates a third of the commands, stores every write and serves peer
requests. The figures include profiler overhead and time spent waiting for a CPU, because the three
nodes and the load generator share two cores.
\`npm run bench:profile -- --report\` regenerates this report.

`;

const sourceMaps = new Map<string, SourceMap>();
const columns: { readonly title: string; readonly micros: ReadonlyMap<Component, number> }[] = [];
const probe = new Probe('profile');
const candidates = builtInTargets({ nodes: 3, probe }).filter(({ name }) => name in targetTitles);
const targets = selectByName('targets', values.targets, candidates, ({ name }) => name);
const generator = new LoadGenerator();
try {
  for (const target of targets) await profileTarget(await target.start());
} finally {
  generator.stop();
}
report();

async function profileTarget(target: Target): Promise<void> {
  try {
    const meter = new Meter(generator, { connectionsCount: 50, keysCount: 100_000 });
    for (const item of cases) {
      await meter.measure(target, item, 2);
      const stop = await probe.start<Profile>(target.pids.slice(0, 1));
      const { perSecond } = await meter.measure(target, item, seconds, true);
      const [profile] = (await stop()) as [Profile];
      const title = `${formatCaseTitle(item)}, ${targetTitles[target.name]}`;
      columns.push({ title, micros: microsPerCommand(profile, perSecond * seconds) });
      if (values.functions !== undefined) {
        printFunctions(title, profile, parsePositive('functions', values.functions));
      }
      if (values.output !== undefined) {
        const name = `${target.name} ${formatCaseTitle(item)}`.replaceAll(/\W+/g, '-');
        mkdirSync(values.output, { recursive: true });
        writeFileSync(join(values.output, `${name}.cpuprofile`), JSON.stringify(profile));
      }
    }
    if (meter.errorsCount > 0) process.exitCode = 1;
  } finally {
    await target.remove();
  }
}

/** Prints the `count` functions with the largest share of the samples that are not idle. */
function printFunctions(title: string, { nodes }: Profile, count: number): void {
  const hits = new Map<string, number>();
  let total = 0;
  for (const { callFrame, hitCount = 0 } of nodes) {
    if (callFrame.functionName === '(idle)') continue;
    const file = sourceOf(callFrame).replace(/^.*?\/(?=(lib|node_modules)\/)/, '');
    const name = `${callFrame.functionName || '(anonymous)'} ${file}`;
    hits.set(name, (hits.get(name) ?? 0) + hitCount);
    total += hitCount;
  }
  console.log(`Self time, ${title}`);
  for (const [name, own] of [...hits].sort((a, b) => b[1] - a[1]).slice(0, count)) {
    console.log(`${((100 * own) / total).toFixed(1).padStart(6)}%  ${name}`);
  }
}

/** Returns the microseconds per command spent in each component, excluding idle time. */
function microsPerCommand(profile: Profile, commandsCount: number): ReadonlyMap<Component, number> {
  const byId = new Map(profile.nodes.map((node) => [node.id, node]));
  const componentByNode = new Map<number, Component | undefined>();
  const walk = (id: number, caller: Component): void => {
    const node = byId.get(id);
    if (node === undefined) return;
    const component = classifyFrame(node.callFrame, caller);
    componentByNode.set(id, component);
    for (const child of node.children ?? []) walk(child, component ?? caller);
  };
  const [first] = profile.nodes;
  if (first !== undefined) walk(first.id, 'native');
  const micros = new Map<Component, number>();
  for (const [at, id] of profile.samples.entries()) {
    const component = componentByNode.get(id);
    if (component === undefined) continue;
    const took = (profile.timeDeltas[at] ?? 0) / commandsCount;
    micros.set(component, (micros.get(component) ?? 0) + took);
  }
  return micros;
}

/** Returns the component that a stack frame belongs to, or undefined for idle time. */
function classifyFrame(frame: Profile['nodes'][0]['callFrame'], caller: Component) {
  const { functionName, url } = frame;
  if (functionName === '(idle)') return undefined;
  if (functionName === '(garbage collector)') return 'collector';
  if (url.startsWith('node:')) return 'node';
  if (url === '') return 'native';
  const [, area = '', folder = ''] =
    /\/(?:lib|node_modules)\/([^/]+)\/([^/]+)/.exec(sourceOf(frame)) ?? [];
  return componentByFolder[area] ?? componentByFolder[folder] ?? caller;
}

/**
 * Maps a position in the bundle to its source file. Frames outside the bundle keep their own URL.
 */
function sourceOf({ url, lineNumber, columnNumber }: Profile['nodes'][0]['callFrame']): string {
  if (!url.endsWith('/program.cjs')) return url;
  let map = sourceMaps.get(url);
  if (map === undefined) {
    map = new SourceMap(JSON.parse(readFileSync(`${fileURLToPath(url)}.map`, 'utf8')));
    sourceMaps.set(url, map);
  }
  const entry = map.findEntry(lineNumber, columnNumber);
  return 'originalSource' in entry ? entry.originalSource : url;
}

function report(): void {
  const header: Row = ['us per command', ...columns.map(({ title }) => title)];
  const rowOf = (text: string, micros: (column: (typeof columns)[0]) => number): Row => [
    text,
    ...columns.map((column) => micros(column).toFixed(2)),
  ];
  const rows = Object.entries(components).map(([component, text]) =>
    rowOf(text, ({ micros }) => micros.get(component as Component) ?? 0),
  );
  const all = rowOf('all', ({ micros }) => [...micros.values()].reduce((a, b) => a + b, 0));
  const table = formatMarkdownTable([header, ...rows, all]);
  console.log(table);
  if (values.report) writeFileSync(join(root, 'bench', 'results', 'profile.md'), heading + table);
}
