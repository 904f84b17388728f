/**
 * Turns the arguments of `npm run cluster` into a command line for each node, without any I/O.
 * Per-node settings (name, ports, directory, seeds) are assigned here and cannot be overridden. All
 * other directives are passed to every node, and are validated here so that a mistake is reported
 * once instead of once per node.
 */
import { splitAscii } from '../../base/ascii.ts';
import { parseCommandLine } from '../config/command-line.ts';
import { Config, ConfigError } from '../config/config.ts';

export interface NodePlan {
  readonly name: string;
  readonly port: number;
  readonly peerPort: number;
  /** The node's data directory, inside the cluster directory. */
  readonly dir: string;
  /** The complete command-line arguments for the node. */
  readonly args: readonly string[];
}

export interface ClusterPlan {
  readonly dir: string;
  readonly nodes: readonly NodePlan[];
  /** The value of `seeds`: the host:peerport of every node. */
  readonly seeds: string;
  /** The password used for readiness probes, or empty if there is none. */
  readonly password: string;
}

export const host = '127.0.0.1';

const defaultFirstPort = 7001;
const peerPortOffset = 10_000;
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
  'replace-node',
  'seeds',
  'tls-port',
  'unixsocket',
]);

export const usage = `
Usage: npm run cluster -- NODES [--port 7001] [--dir ./data] [--directive value ...]

A ring of NODES nodes on this machine: clients on ports 7001.., peers on 17001.., data in
./data/n1.. Other directives are passed to every node. Ctrl-C stops the ring.
`;

/** Returns undefined if `--help` was passed. Throws a `ConfigError` for invalid arguments. */
export function planCluster(args: readonly string[]): ClusterPlan | undefined {
  const line = parseCommandLine(args);
  if (line.help) return undefined;
  const count = parseNodeCount(line.file);
  const settings = new Config();
  const shared: string[] = [];
  for (const [name, values] of line.directives) {
    const directive = name.toLowerCase();
    if (reservedDirectives.has(directive))
      throw new ConfigError(`the cluster sets '${directive}' itself`);
    const words = validateDirective(settings, directive, values);
    if (directive !== 'port' && directive !== 'dir') shared.push(`--${directive}`, ...words);
  }
  const firstPort = settings.isExplicitlySet('port') ? settings.number('port') : defaultFirstPort;
  const lastPort = 65_535 - peerPortOffset - count + 1;
  if (firstPort < 1 || firstPort > lastPort) {
    throw new ConfigError(`--port must be between 1 and ${lastPort} for ${count} nodes`);
  }
  return buildPlan(count, firstPort, settings, shared);
}

function buildPlan(
  count: number,
  firstPort: number,
  settings: Config,
  shared: readonly string[],
): ClusterPlan {
  const dir = settings.text('dir');
  const ports = Array.from({ length: count }, (_, index) => firstPort + index);
  const seeds = ports.map((port) => `${host}:${port + peerPortOffset}`).join(',');
  const nodes = ports.map((port, index) => {
    const name = `n${index + 1}`;
    const peerPort = port + peerPortOffset;
    const nodeDir = `${dir}/${name}`;
    const seedArgs = count === 1 ? [] : ['--seeds', seeds];
    const bootstrapArgs = count > 1 && index === 0 ? ['--bootstrap', 'yes'] : [];
    const args = [
      ...['--node-name', name, '--bind', host, '--dir', nodeDir],
      ...['--port', String(port), '--peer-port', String(peerPort)],
      ...seedArgs,
      ...bootstrapArgs,
      ...shared,
    ];
    return { name, port, peerPort, dir: nodeDir, args };
  });
  return { dir, nodes, seeds, password: settings.text('requirepass') };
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
