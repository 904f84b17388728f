/**
 * Turns the arguments of `npm run cluster` into a command line for each node.
 * Per-node settings (name, ports, directory, seeds) are assigned here and cannot be overridden. All
 * other directives are passed to every node, and are validated here so that a mistake is reported
 * once instead of once per node.
 */

import { splitAscii } from '../../base/ascii.ts';
import { maxRegions } from '../../cluster/regions/table-core.ts';
import { parseCommandLine } from '../config/command-line.ts';
import { ConfReader } from '../config/conf-reader.ts';
import { Config, ConfigError, findValueFileDirective } from '../config/config.ts';
import { directiveVariables, type Environment } from '../config/environment.ts';

export interface NodePlan {
  readonly name: string;
  readonly port: number;
  readonly peerPort: number;
  /** The port of the web console, or 0 if it is turned off. */
  readonly metricsPort: number;
  /** Set if the cluster has several regions. */
  readonly region?: { readonly name: string; readonly port: number };
  /** The node's data directory, inside the cluster directory. */
  readonly dir: string;
  /** The complete command-line arguments for the node. */
  readonly args: readonly string[];
}

export interface ClusterPlan {
  readonly dir: string;
  readonly nodes: readonly NodePlan[];
  /** The number of nodes in each ring. */
  readonly ringSize: number;
  /** The value of `seeds` in the first ring: the host:peerport of each of its nodes. */
  readonly seeds: string;
  /** The password used for readiness probes, or empty if there is none. */
  readonly password: string;
}

export const host = '127.0.0.1';

const defaultFirstPort = 7001;
const peerPortOffset = 10_000;
const metricsPortOffset = 20_000;
/** From here on, an outgoing connection could take a free port before its node has started. */
const minEphemeralPort = 32_768;
const maxPort = 65_535;
/** Maximum number of nodes in a local ring. */
const maxNodes = 50;

/**
 * Directives that the user may not pass, because the launcher either sets them or cannot support
 * them. For example, it reads the logs from standard output.
 */
const reservedDirectives: ReadonlySet<string> = new Set([
  'announce-host',
  'announce-port',
  'bind',
  'bootstrap',
  'daemonize',
  'logfile',
  'node-name',
  'peer-bind',
  'peer-port',
  'pidfile',
  'region',
  'region-announce-host',
  'region-announce-port',
  'region-port',
  'region-seeds',
  'replace-node',
  'seeds',
  'tls-port',
  'unixsocket',
]);

/** Optional listeners. The first node gets the given port, and the others the following ones. */
const numberedPorts = /^(metrics|sentinel(-replica)?(-tls)?)-port$/;

export const usage = `
Usage: npm run cluster -- NODES [--regions 1] [--port 7001] [--dir ./data] [--directive value ...]

A ring of NODES nodes on this machine: clients on ports 7001.., peers on 17001.., web consoles
on 27001.., data in ./data/n1.. Other directives are passed to every node; --metrics-port and the
Sentinel ports count up from the given port. With --regions, each of 2 to 4 linked regions gets
such a ring. Ctrl-C stops all nodes.
`;

/**
 * Returns undefined if `--help` was passed. Throws a `ConfigError` for invalid arguments. The
 * default console ports avoid `busyPorts`. The nodes inherit `environment`.
 */
export function planCluster(
  args: readonly string[],
  busyPorts: readonly number[] = [],
  environment: Environment = {},
): ClusterPlan | undefined {
  const line = parseCommandLine(args, ['regions']);
  if (line.help) return undefined;
  const ringSize = parseNodeCount(line.file);
  const isRegions = ([name]: readonly [string, unknown]): boolean =>
    name.toLowerCase() === 'regions';
  const regions = parseRegionCount(line.directives.findLast(isRegions)?.[1], ringSize);
  const count = ringSize * regions;
  const settings = new Config();
  const shared: string[] = [];
  const firstPorts = new Map<string, number>();
  const reader = new ConfReader();
  reader.environment(environment);
  for (const { directive, value } of directiveVariables(environment)) {
    if (numberedPorts.test(directive)) firstPorts.set(directive, Number(value));
  }
  for (const [name, values] of line.directives.filter((given) => !isRegions(given))) {
    const directive = name.toLowerCase();
    const fileTarget = findValueFileDirective(directive)?.name;
    if (reservedDirectives.has(fileTarget ?? directive))
      throw new ConfigError(`the cluster sets '${directive}' itself`);
    const words = fileTarget ? values : validateDirective(settings, directive, values);
    if (fileTarget || directive === 'requirepass') reader.directive(directive, words);
    if (numberedPorts.test(directive)) firstPorts.set(directive, Number(words[0]));
    else if (directive !== 'port' && directive !== 'dir') shared.push(`--${directive}`, ...words);
  }
  const resolved = new Config();
  reader.apply(resolved);
  const firstPort = settings.isExplicitlySet('port') ? settings.number('port') : defaultFirstPort;
  const lastPort = maxPort - peerPortOffset - (regions > 1 ? 2 * count : count) + 1;
  if (firstPort < 1 || firstPort > lastPort) {
    throw new ConfigError(`--port must be between 1 and ${lastPort} for ${count} nodes`);
  }
  if (!firstPorts.has('metrics-port')) {
    firstPorts.set('metrics-port', defaultMetricsPort(firstPort, count, busyPorts));
  }
  for (const [directive, port] of firstPorts) {
    if (port + count - 1 <= maxPort) continue;
    throw new ConfigError(
      `--${directive} must be at most ${maxPort - count + 1} for ${count} nodes`,
    );
  }
  const plan = buildPlan({ count, ringSize }, firstPort, settings.text('dir'), shared, firstPorts);
  return { ...plan, password: resolved.text('requirepass') };
}

function defaultMetricsPort(
  firstPort: number,
  count: number,
  busyPorts: readonly number[],
): number {
  const above = firstPort + metricsPortOffset;
  let first = above + count <= minEphemeralPort ? above : firstPort - peerPortOffset;
  while (busyPorts.some((port) => port >= first && port < first + count)) first += 1;
  return first;
}

function buildPlan(
  { count, ringSize }: { readonly count: number; readonly ringSize: number },
  firstPort: number,
  dir: string,
  shared: readonly string[],
  firstPorts: ReadonlyMap<string, number>,
): Omit<ClusterPlan, 'password'> {
  const ports = Array.from({ length: count }, (_, index) => firstPort + index);
  const addressesOf = (ring: number, offset: number): string =>
    ports
      .slice(ring * ringSize, (ring + 1) * ringSize)
      .map((port) => `${host}:${port + offset}`)
      .join(',');
  /** The region ports follow the peer ports. */
  const regionPortOffset = peerPortOffset + count;
  const nodes = ports.map((port, index) => {
    const name = `n${index + 1}`;
    const peerPort = port + peerPortOffset;
    const nodeDir = `${dir}/${name}`;
    const ring = Math.floor(index / ringSize);
    const seedArgs = ringSize === 1 ? [] : ['--seeds', addressesOf(ring, peerPortOffset)];
    const bootstrapArgs = ringSize > 1 && index % ringSize === 0 ? ['--bootstrap', 'yes'] : [];
    const region = count > ringSize && { name: `r${ring + 1}`, port: port + regionPortOffset };
    const portFrom = (first = 0): number => (first === 0 ? 0 : first + index);
    const args = [
      // Before --dir, which would change the meaning of relative paths of value files.
      ...shared,
      ...['--node-name', name, '--bind', host, '--dir', nodeDir],
      ...['--port', String(port), '--peer-port', String(peerPort)],
      ...[...firstPorts].flatMap(([flag, first]) => [`--${flag}`, String(portFrom(first))]),
      ...seedArgs,
      ...bootstrapArgs,
      ...(region ? ['--region', region.name, '--region-port', String(region.port)] : []),
      ...(ring > 0 ? ['--region-seeds', addressesOf(0, regionPortOffset)] : []),
    ];
    const metricsPort = portFrom(firstPorts.get('metrics-port'));
    return { name, port, peerPort, metricsPort, dir: nodeDir, args, ...(region && { region }) };
  });
  return { dir, nodes, ringSize, seeds: addressesOf(0, peerPortOffset) };
}

function parseRegionCount(values: readonly string[] | undefined, ringSize: number): number {
  const text = values?.join(' ') ?? '1';
  const regions = /^\d$/.test(text) ? Number(text) : 0;
  if (regions < 1 || regions > maxRegions)
    throw new ConfigError(`--regions must be between 1 and ${maxRegions}, got '${text}'`);
  if (regions * ringSize > maxNodes)
    throw new ConfigError(`all regions together can have at most ${maxNodes} nodes`);
  return regions;
}

function parseNodeCount(text: string | undefined): number {
  if (text === undefined)
    throw new ConfigError('missing number of nodes; for example: npm run cluster -- 3');
  const count = /^\d{1,3}$/.test(text) ? Number(text) : 0;
  if (count >= 1 && count <= maxNodes) return count;
  throw new ConfigError(`the number of nodes must be between 1 and ${maxNodes}, got '${text}'`);
}

/**
 * Validates a directive and returns its arguments. A quoted value such as `"2 1 1"` is split into
 * words if it is not valid as a whole.
 */
function validateDirective(
  settings: Config,
  directive: string,
  values: readonly string[],
): string[] {
  const words = values.flatMap(splitAscii);
  const candidates = words.length === values.length ? [values] : [values, words];
  let lastError: unknown;
  for (const candidate of candidates) {
    try {
      settings.applyDirective(directive, candidate);
      return [...candidate];
    } catch (error) {
      lastError = error;
    }
  }
  throw lastError;
}

/**
 * Returns an error message if the plan omits an existing member. Additional nodes are allowed and
 * join the ring. `present` lists the nodes that have data in the cluster directory.
 */
export function validateNodeDirectories(
  { dir, nodes }: ClusterPlan,
  present: readonly string[],
): string | undefined {
  const planned = nodes.map(({ name }) => name);
  if (present.every((name) => planned.includes(name))) return undefined;
  const count = Math.max(...present.map((name) => Number(name.slice(1))));
  return `${dir} holds ${present.join(', ')}: start ${count} nodes, or use another --dir`;
}
