/**
 * The `verify` command. For each database, it scans the source and compares every key with the ring,
 * then scans the ring for keys that the source lacks. It writes to neither.
 */

import { InvalidArgumentError } from 'commander';
import { countOf } from '../../base/units.ts';
import type { KeySelection } from '../../commands/load/key-selection.ts';
import { Comparison, type IgnorableKind, ignorableKinds } from './comparison.ts';
import type { Connection } from './connection.ts';
import { ServerError, ToolError } from './errors.ts';
import { FingerprintReader } from './fingerprint.ts';
import {
  addSourceOptions,
  parseCount,
  parseSeconds,
  resolveSource,
  type SourceFlags,
} from './options.ts';
import { fetchReport } from './ring-client.ts';
import { addSelectionOptions, resolveSelection, type SelectionFlags, Source } from './source.ts';
import type { Tool, ToolCommand, ToolResult } from './tool.ts';
import { VerifyReport } from './verify-report.ts';

interface VerifyFlags extends SourceFlags, SelectionFlags {
  readonly settle: number;
  readonly maxDifferences: number;
  readonly ignore?: readonly IgnorableKind[];
}

interface Shard {
  readonly server: Connection;
  readonly selection: KeySelection;
  readonly reader: FingerprintReader;
}

interface Verification {
  readonly tool: Tool;
  readonly flags: VerifyFlags;
  readonly selection: KeySelection;
  /** The source, or each master of its cluster. */
  readonly shards: readonly Shard[];
  readonly ring: Connection;
  readonly ringReader: FingerprintReader;
  readonly isClusterMode: boolean;
  readonly report: VerifyReport;
}

const scanCount = 1000;
const replicaPollMs = 100;
/** Replicas acknowledge their offset every second. One that stands still for longer is not awaited. */
const replicaStallMs = 3000;

export const verifyCommand: ToolCommand = (program, action) => {
  const command = program
    .command('verify')
    .summary('compare the ring with a running Redis or Valkey')
    .description(
      'Compare the keys, types, values and expiry times of all databases, in both directions. ' +
        'Exit with 0 if they are equal, 1 if they differ and 7 if some keys kept changing.',
    )
    .argument(
      '<url>',
      'redis[s]://[[user]:password@]host[:port] (default password: $REDISCLI_SOURCE_AUTH)',
    )
    .option('--settle <seconds>', 'recheck differences for this long', parseSeconds, 5)
    .option('--max-differences <count>', 'stop after this many; 0 for no limit', parseCount, 100)
    .option('--ignore <kinds>', `any of ${ignorableKinds.join(',')}`, parseIgnored);
  // The ring loads a large collection from disk before it returns the first page.
  addSourceOptions(addSelectionOptions(command)).action(action(verify, { replyTimeout: 60 }));
};

function parseIgnored(text: string, earlier: IgnorableKind[] = []): IgnorableKind[] {
  const parse = (word: string): IgnorableKind => {
    const kind = ignorableKinds.find((known) => known === word.trim().toLowerCase());
    if (kind === undefined) throw new InvalidArgumentError(`Use ${ignorableKinds.join(', ')}.`);
    return kind;
  };
  return [...earlier, ...text.split(',').map(parse)];
}

async function verify(tool: Tool, url: string, flags: VerifyFlags): Promise<ToolResult> {
  const endpoint = resolveSource(url, flags, tool.env);
  const selection = resolveSelection(flags);
  const ring = await tool.connectToRing();
  const source = await tool.connect(endpoint);
  const [sourceInfo, ringInfo] = await Promise.all([source.info('server'), ring.info('server')]);
  if (sourceInfo.get('run_id') === ringInfo.get('run_id')) {
    throw new ToolError('the source is the node itself; name the ring with -h and -p', 'usage');
  }
  if (sourceInfo.has('redynamo_version') && sourceInfo.get('redis_mode') === 'cluster') {
    throw new ToolError("a ring with 'cluster-enabled yes' cannot be the source");
  }
  const isLegacySource = Number.parseInt(sourceInfo.get('redis_version') ?? '', 10) < 7;
  const readerOf = async (server: Connection): Promise<FingerprintReader> =>
    new FingerprintReader(server, {
      hasExpireTime: server === ring || !isLegacySource,
      hasStreamCounters: !isLegacySource,
      hasFieldExpiry: await hasFieldExpiry(server),
    });
  const isCluster = (sourceInfo.get('redis_mode') ?? sourceInfo.get('server_mode')) === 'cluster';
  const layout = await Source.open(tool, 'read', endpoint, selection, isCluster);
  const shards = await Promise.all(
    layout.shards.map(async (shard) => {
      const server = shard.endpoint === endpoint ? source : await tool.connect(shard.endpoint);
      return { server, selection: shard.selection, reader: await readerOf(server) };
    }),
  );
  const isClusterMode = ringInfo.get('redis_mode') === 'cluster';
  const report = new VerifyReport(flags.maxDifferences);
  const servers = [ring, ...shards.map(({ server }) => server)];
  const databases =
    selection.databases?.toSorted((a, b) => a - b) ?? (await listDatabases(servers));
  const ringReader = await readerOf(ring);
  const verification = { tool, flags, selection, shards, ring, ringReader, isClusterMode, report };
  const compared: number[] = [];
  try {
    for (const db of databases) {
      if (report.isFull) break;
      await verifyDatabase(verification, db);
      compared.push(db);
    }
  } finally {
    // A migration also explains an error such as MOVED.
    await layout.requireSameSlots();
  }
  return report.toResult(compared);
}

/** Fields can get an expiry during the comparison, so it does not matter whether any has one now. */
async function hasFieldExpiry(server: Connection): Promise<boolean> {
  try {
    await server.call('HPEXPIRETIME');
    return true;
  } catch (error) {
    if (!(error instanceof ServerError)) throw error;
    return error.reply.startsWith('ERR wrong number of arguments');
  }
}

/** Always includes database 0, of which a node in cluster mode counts only a part. */
async function listDatabases(servers: readonly Connection[]): Promise<number[]> {
  const sections = await Promise.all(servers.map((server) => server.info('keyspace')));
  const names = sections
    .flatMap((section) => [...section.keys()])
    .filter((name) => /^db\d+$/.test(name));
  return [...new Set([0, ...names.map((name) => Number(name.slice(2)))])].sort((a, b) => a - b);
}

async function verifyDatabase(verification: Verification, db: number): Promise<void> {
  const { tool, flags, selection, shards, ring, ringReader, report } = verification;
  const servers = shards.map(({ server }) => server);
  const ringDb = selection.targetOf(db) ?? db;
  // The databases are in ascending order, so a server that has only database 0 gets no SELECT.
  if (db !== 0) await Promise.all(servers.map((server) => select(server, db)));
  if (db !== 0 || ringDb !== 0) await select(ring, ringDb);
  const counts = await Promise.all(servers.map((server) => countKeys(server, db)));
  const total = counts.reduce((sum, count) => sum + count);
  const shardOf = (key: Buffer): Shard =>
    shards.find((shard) => shard.selection.isInSlots(key)) as Shard;
  let progress = tool.terminal.progress(`Comparing db${db}`, 'keys');
  let done = 0;
  const comparison = new Comparison({
    source: { read: (key) => shardOf(key).reader.read(key) },
    ring: ringReader,
    settleMs: flags.settle * 1000,
    ignored: flags.ignore ?? [],
    nowMs: () => performance.now(),
    pause: async (ms, suspects) => {
      progress.update(done, total, `rechecking ${countOf(suspects, 'key')}`);
      await Promise.all([
        tool.sleep(ms),
        ...servers.map((server) => waitForReplicas(tool, server)),
      ]);
    },
    report: (finding) => report.add(db, finding),
  });

  for (const shard of shards) {
    for await (const page of scan(shard.server)) {
      const keys = page.filter((key) => shard.selection.includes(key));
      await comparison.check(keys);
      report.sourceKeys += keys.length;
      done += page.length;
      progress.update(done, total);
      if (report.isFull) return;
    }
  }

  progress = tool.terminal.progress(`Looking for extra keys in db${db}`, 'keys');
  done = 0;
  for await (const page of scanRing(verification, ringDb)) {
    const keys = page.filter((key) => selection.includes(key));
    const exists = await Promise.all(keys.map((key) => shardOf(key).server.call('EXISTS', key)));
    await comparison.check(keys.filter((_, at) => exists[at] === 0));
    report.ringKeys += keys.length;
    done += page.length;
    progress.update(done, total);
    if (report.isFull) return;
  }
  await comparison.settle();
  progress.update(done, done);
}

async function countKeys(server: Connection, db: number): Promise<number> {
  const statistics = (await server.info('keyspace')).get(`db${db}`) ?? '';
  return Number(/keys=(\d+)/.exec(statistics)?.[1] ?? 0);
}

async function select(server: Connection, db: number): Promise<void> {
  try {
    await server.call('SELECT', db);
  } catch (error) {
    if (!(error instanceof ServerError)) throw error;
    throw new ToolError(`cannot compare database ${db}: ${error.message}`);
  }
}

async function* scan(server: Connection): AsyncGenerator<Buffer[]> {
  let cursor = '0';
  do {
    const [next, keys] = await server.callBuffer<[Buffer, Buffer[]]>(
      'SCAN',
      cursor,
      'COUNT',
      scanCount,
    );
    cursor = next.toString();
    yield keys;
  } while (cursor !== '0');
}

/** In cluster mode, each node scans only its own slots of database 0. */
async function* scanRing(
  { tool, ring, isClusterMode }: Verification,
  db: number,
): AsyncGenerator<Buffer[]> {
  yield* scan(ring);
  if (!isClusterMode || db !== 0) return;
  const { nodes, reporterId } = await fetchReport(ring);
  for (const { id, state, host, port } of nodes) {
    if (id === reporterId || state === 'down') continue;
    yield* scan(await tool.connect({ ...tool.endpoint, host, port, path: undefined }));
  }
}

/** Waits until the source's replicas, of which the ring may be one, reach its current offset. */
async function waitForReplicas(tool: Tool, source: Connection): Promise<void> {
  let target: number | undefined;
  let last = { behind: '', atMs: 0 };
  for (;;) {
    const info = await source.info('replication');
    target ??= Number(info.get('master_repl_offset'));
    const offsets = [...info.values()].flatMap(
      (line) => /state=online,offset=(\d+)/.exec(line)?.[1] ?? [],
    );
    const behind = offsets.filter((offset) => Number(offset) < Number(target)).join();
    if (behind !== last.behind) last = { behind, atMs: performance.now() };
    if (behind === '' || performance.now() - last.atMs > replicaStallMs) return;
    await tool.sleep(replicaPollMs);
  }
}
