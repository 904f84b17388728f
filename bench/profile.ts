/**
 * Profiles a node's main thread under load and breaks the time down by component:
 *
 *   npm run bench:profile [-- --seconds 8] [--report]
 *
 * Time spent in `base` is attributed to the caller. LevelDB's background threads are not included.
 */
import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { SourceMap } from 'node:module';
import { join } from 'node:path';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { RingProcess, until } from '../spec/support/ring-process.ts';
import { root } from '../spec/support/root.ts';
import { parseOptions } from '../spec/support/script-options.ts';
import { createTempDirectory } from '../spec/support/server-process.ts';
import { LoadGenerator } from './generator.ts';
import { Meter } from './meter.ts';
import { formatMarkdownTable, type Row } from './table.ts';
import { type BenchmarkCase, formatCaseTitle } from './workloads.ts';

const { values } = parseOptions(import.meta.url, {
  seconds: { type: 'string', default: '8' },
  report: { type: 'boolean', default: false },
});
const seconds = Number(values.seconds);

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
  leadership: 'coordinator',
  ring: 'coordinator',
  membership: 'coordinator',
  transport: 'transport',
  replica: 'replica',
  causal: 'replica',
  strings: 'replica',
  antientropy: 'antientropy',
  engine: 'storage',
  'abstract-level': 'storage',
  'classic-level': 'storage',
};

const cases: readonly BenchmarkCase[] = [
  { name: 'GET', reads: 1 },
  { name: 'SET', reads: 0 },
].map(({ name, reads }) => ({
  workload: { name, reads, keys: 'uniform' },
  valueBytes: 100,
  pace: { kind: 'closed', pipeline: 16 },
}));

const heading = `# Bench: profile

Mean time on one node's main thread, in microseconds per command served by the whole ring. In a
three-node ring, each node coordinates a third of the commands, stores every write and serves peer
requests. The figures include profiler overhead and time spent waiting for a CPU, because the three
nodes and the load generator share two cores.
\`npm run bench:profile -- --report\` regenerates this report.

`;

const sourceMaps = new Map<string, SourceMap>();
const columns: { readonly title: string; readonly micros: ReadonlyMap<Component, number> }[] = [];
const generator = new LoadGenerator();
try {
  for (const nodes of [1, 3]) columns.push(...(await profileRing(nodes)));
} finally {
  generator.stop();
}
report();

async function profileRing(nodes: number): Promise<typeof columns> {
  const file = join(createTempDirectory(), 'node.cpuprofile');
  const preload = `NODE_OPTIONS=--import=${pathToFileURL(join(root, 'bench', 'profiler.js'))}`;
  const ring = await RingProcess.start({
    nodes,
    directives: ['--request-timeout-ms', '10000'],
    prefix: (index) => (index === 0 ? ['env', `PROFILE=${file}`, preload] : []),
  });
  try {
    const meter = new Meter(generator, { connectionsCount: 50, keysCount: 100_000 });
    const name = nodes === 1 ? 'one node' : `one of ${nodes}`;
    const endpoints = ring.nodes.map(({ host, port }) => ({ host, port }));
    const pids = ring.nodes.map(({ pid }) => pid);
    const target = { name, endpoints, pids, remove: async () => {} };
    const found: typeof columns = [];
    for (const item of cases) {
      await meter.measure(target, item, 2);
      process.kill(ring.node(0).pid, 'SIGUSR2');
      const { perSecond } = await meter.measure(target, item, seconds, true);
      process.kill(ring.node(0).pid, 'SIGUSR2');
      await until('the profile is written', async () => existsSync(file));
      const profile = JSON.parse(readFileSync(file, 'utf8')) as Profile;
      rmSync(file);
      const micros = microsPerCommand(profile, perSecond * seconds);
      found.push({ title: `${formatCaseTitle(item)}, ${name}`, micros });
    }
    return found;
  } finally {
    await ring.remove();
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
