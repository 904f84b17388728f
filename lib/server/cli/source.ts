/** The Redis server or cluster that `import` and `verify` read, and the keys that they select from it. */

import { type Command, InvalidArgumentError } from 'commander';
import { withoutPrefix } from '../../base/error-codes.ts';
import { RedisError } from '../../base/errors.ts';
import { KeySelection } from '../../commands/load/key-selection.ts';
import { connectToSource } from '../launch/source-socket.ts';
import { inspectCluster, ReshardingError } from '../live-import/source-cluster.ts';
import { SourceError, SourceLink } from '../live-import/source-link.ts';
import type { ClusterView, SourceAddress } from '../live-import/source-shards-core.ts';
import { type Endpoint, formatEndpoint } from './endpoint.ts';
import { ToolError } from './errors.ts';
import type { Tool } from './tool.ts';

export interface SelectionFlags {
  /** Each holds the options of DYN.LOAD that its occurrences stand for. */
  readonly match?: readonly string[];
  readonly exclude?: readonly string[];
  readonly db?: readonly string[];
}

export function addSelectionOptions(command: Command): Command {
  const collect =
    (option: string) =>
    (pattern: string, earlier: readonly string[] = []): readonly string[] => [
      ...earlier,
      option,
      pattern,
    ];
  return command
    .option('--match <pattern>', 'only the keys that match; repeatable', collect('MATCH'))
    .option('--exclude <pattern>', 'not the keys that match; repeatable', collect('EXCLUDE'))
    .option(
      '-n, --db <number[:target]>',
      'only this database, which may have another number in the ring; repeatable',
      parseDatabases,
    );
}

function parseDatabases(text: string, earlier: readonly string[] = []): readonly string[] {
  const words = text.split(',').flatMap((item) => {
    const [, source, target = source] = /^(\d{1,9})(?:[:=](\d{1,9}))?$/.exec(item.trim()) ?? [];
    if (source === undefined || target === undefined)
      throw new InvalidArgumentError('Use a whole number, or two as in 0:3.');
    return ['DB', String(Number(source)), String(Number(target))];
  });
  return [...earlier, ...words];
}

export function resolveSelection({
  match = [],
  exclude = [],
  db = [],
}: SelectionFlags): KeySelection {
  try {
    return KeySelection.parse([...match, ...exclude, ...db]);
  } catch (error) {
    throw error instanceof RedisError
      ? new ToolError(withoutPrefix(error.message), 'usage')
      : error;
  }
}

/** Returns a link on which `handshake` has not been called yet. */
export function openSourceLink(tool: Tool, { host, port, path, tls }: Endpoint): SourceLink {
  const socket = connectToSource(path === undefined ? { host, port } : { path }, tls);
  const link = new SourceLink(socket, tool.replyTimeoutMs);
  tool.onEnd(() => link.close());
  return link;
}

/** What the tool does with the source, as its error messages put it. */
type Purpose = 'copy' | 'read';

/** One server, or all masters of a cluster. */
export class Source {
  readonly shards: readonly { readonly endpoint: Endpoint; readonly selection: KeySelection }[];
  readonly #tool: Tool;
  readonly #purpose: Purpose;
  readonly #seed: Endpoint;
  readonly #view: ClusterView | undefined;

  /** Without `mayBeCluster`, the source is just the server at `seed`. */
  static async open(
    tool: Tool,
    purpose: Purpose,
    seed: Endpoint,
    selection: KeySelection,
    mayBeCluster: boolean,
  ): Promise<Source> {
    const view = mayBeCluster ? await inspect(tool, purpose, seed, undefined) : undefined;
    return new Source(tool, purpose, seed, view, selection);
  }

  private constructor(
    tool: Tool,
    purpose: Purpose,
    seed: Endpoint,
    view: ClusterView | undefined,
    selection: KeySelection,
  ) {
    this.#tool = tool;
    this.#purpose = purpose;
    this.#seed = seed;
    this.#view = view;
    this.shards = view?.shards.map((shard) => ({
      endpoint: endpointAt(seed, shard),
      selection: selection.within(shard.slots),
    })) ?? [{ endpoint: seed, selection }];
  }

  /** Throws if slots have moved since the source was opened, which may have hidden keys. */
  async requireSameSlots(): Promise<void> {
    if (this.#view !== undefined) await inspect(this.#tool, this.#purpose, this.#seed, this.#view);
  }
}

/** All nodes of a cluster are assumed to have the same credentials. */
function endpointAt(seed: Endpoint, { host, port }: SourceAddress): Endpoint {
  return host === seed.host && port === seed.port ? seed : { ...seed, host, port, path: undefined };
}

async function inspect(
  tool: Tool,
  purpose: Purpose,
  seed: Endpoint,
  earlier: ClusterView | undefined,
): Promise<ClusterView | undefined> {
  const { user = '', password = '' } = seed;
  const listNodes = (address: SourceAddress): Promise<string | undefined> =>
    openSourceLink(tool, endpointAt(seed, address)).listClusterNodes({ user, password });
  try {
    return await inspectCluster(listNodes, seed, earlier);
  } catch (error) {
    if (!(error instanceof SourceError)) throw error;
    const outcome = error instanceof ReshardingError ? 'failed' : 'connection';
    throw new ToolError(
      `cannot ${purpose} from ${formatEndpoint(seed)}: ${error.message}`,
      outcome,
    );
  }
}
