/**
 * `redynamo import` and `redynamo restore`. Both upload their input to one node, which validates
 * all of it before it changes any data.
 */

import { Option } from 'commander';
import { encodeLossless } from '../../base/lossless-utf8.ts';
import { noop } from '../../base/maybe-promise.ts';
import { isS3Url } from '../backup/s3-url.ts';
import type { Connection } from './connection.ts';
import { type Endpoint, formatEndpoint, isUrl } from './endpoint.ts';
import { ToolError } from './errors.ts';
import { follow } from './import-follow.ts';
import { type ImportInput, snapshotInput, storedInput } from './import-input.ts';
import { addSourceOptions, resolveSource, type SourceFlags } from './options.ts';
import { addSelectionOptions, resolveSelection, type SelectionFlags, Source } from './source.ts';
import type { Tool, ToolCommand, ToolResult } from './tool.ts';

interface ImportFlags extends SourceFlags, SelectionFlags {
  readonly replace?: boolean;
  readonly flush?: boolean;
  readonly follow?: boolean;
  readonly skipUnsupported?: boolean;
  readonly evict?: boolean;
  readonly oneShard?: boolean;
}

const pollMs = 250;
/** A source can be silent while it forks, or while it compresses a large key. */
const defaults = { replyTimeout: 60 };

export const importCommands: ToolCommand = (program, action) => {
  const skipping = ['--skip-unsupported', 'skip keys of unsupported types'] as const;
  const evicting = ['--evict', 'continue if maxmemory evicts keys'] as const;
  const sourceTls = ['sourceCacert', 'sourceCert', 'sourceKey', 'sourceSni', 'sourceInsecure'];
  const following = new Option(
    '--follow',
    "keep applying the source's writes until REPLICAOF NO ONE",
  );
  const command = program
    .command('import')
    .argument(
      '<file|url>',
      'a dump, an AOF or its directory, an s3:// URL, or redis[s]://[[user]:password@]host[:port]',
    )
    .description('copy the keys of a file or a running Redis into the ring')
    .option('--replace', 'overwrite existing keys instead of keeping them')
    .option('--flush', 'erase all existing keys and functions first')
    .option(...skipping)
    .option(...evicting)
    .option('--one-shard', 'copy only the named node of a cluster')
    .addOption(
      following.conflicts(['replace', 'skipUnsupported', 'evict', 'oneShard', ...sourceTls]),
    );
  addSourceOptions(addSelectionOptions(command)).action(action(runImport, defaults));
  program
    .command('restore')
    .argument('<file|url>', 'a backup or another RDB dump, as a file or an s3:// URL')
    .description("replace the ring's data with a backup")
    .option(...skipping)
    .option(...evicting)
    .action(
      action(
        (tool, file: string, flags: ImportFlags) =>
          loadStored(tool, file, { ...flags, flush: true }),
        defaults,
      ),
    );
};

async function runImport(tool: Tool, from: string, flags: ImportFlags): Promise<ToolResult> {
  const source =
    isUrl(from) && !isS3Url(from) ? wholeServer(resolveSource(from, flags, tool.env)) : undefined;
  if (!flags.follow)
    return source ? loadSnapshots(tool, source, flags) : loadStored(tool, from, flags);
  if (source === undefined || source.path !== undefined)
    throw new ToolError('--follow needs a redis:// or rediss:// URL', 'usage');
  const { words } = resolveSelection(flags);
  const ring = await tool.connectToRing();
  return follow(tool, ring, source, [...(await confirmOverwrite(tool, ring, flags)), ...words]);
}

function wholeServer(source: Endpoint): Endpoint {
  if (!source.db) return source;
  throw new ToolError(
    'an import copies all databases; remove the number from the URL, or use --db',
    'usage',
  );
}

/** Returns the destructive options to use. An empty ring needs none, and so no confirmation. */
async function confirmOverwrite(
  tool: Tool,
  ring: Connection,
  { flush, replace }: ImportFlags,
): Promise<string[]> {
  if (!(flush || replace) || (await ring.call('DYN.ISEMPTY')) === 1) return [];
  const action = flush ? 'Erase all' : 'Overwrite existing';
  await tool.terminal.confirm(`${action} keys and functions in the ring of ${ring.address}?`);
  return [flush ? 'FLUSH' : 'REPLACE'];
}

async function loadStored(tool: Tool, from: string, flags: ImportFlags): Promise<ToolResult> {
  const [input, { words }] = [storedInput(tool, from), resolveSelection(flags)];
  const ring = await tool.connectToRing();
  const options = await loadOptions(tool, ring, flags);
  return describeLoads([await load(tool, ring, input, [...options, ...words])]);
}

/** Loads the shards of a cluster one after another. */
async function loadSnapshots(tool: Tool, seed: Endpoint, flags: ImportFlags): Promise<ToolResult> {
  const selected = resolveSelection(flags);
  const ring = await tool.connectToRing();
  let options = await loadOptions(tool, ring, flags);
  const source = await Source.open(tool, 'copy', seed, selected, !flags.oneShard);
  const counts: LoadCounts[] = [];
  for (const { endpoint, selection } of source.shards) {
    if (source.shards.length > 1)
      tool.terminal.note(`Copying the shard ${formatEndpoint(endpoint)}`);
    const input = snapshotInput(tool, endpoint);
    counts.push(await load(tool, ring, input, [...options, ...selection.words]));
    options = options.filter((option) => option !== 'FLUSH');
    tool.unfinished = `only ${counts.length} of ${source.shards.length} shards were copied`;
    await source.requireSameSlots();
  }
  return describeLoads(counts);
}

async function loadOptions(tool: Tool, ring: Connection, flags: ImportFlags): Promise<string[]> {
  const options = await confirmOverwrite(tool, ring, flags);
  if (flags.skipUnsupported) options.push('SKIPUNSUPPORTED');
  if (flags.evict) options.push('EVICT');
  return options;
}

interface LoadCounts {
  readonly loaded: number;
  readonly skipped: number;
}

async function load(
  tool: Tool,
  ring: Connection,
  input: ImportInput,
  options: readonly string[],
): Promise<LoadCounts> {
  ring.setReplyTimeout(tool.replyTimeoutMs);
  await upload(tool, ring, input);
  const monitor = await tool.connect();
  tool.unfinished = 'the node continues to load the file';
  ring.setReplyTimeout(0);
  const loading = ring
    .call<number>('DYN.LOAD', 'UPLOAD', ...options.map(encodeLossless))
    .catch(explainLoadError);
  const totalKeys = await showProgress(tool, monitor, loading);
  const loaded = await loading;
  return { loaded, skipped: Math.max(0, totalKeys - loaded) };
}

function describeLoads(counts: readonly LoadCounts[]): ToolResult {
  const loaded = counts.reduce((sum, one) => sum + one.loaded, 0);
  const skipped = counts.reduce((sum, one) => sum + one.skipped, 0);
  const lines = [`Loaded ${loaded} ${loaded === 1 ? 'key' : 'keys'}.`];
  if (skipped > 0)
    lines.push(`Skipped ${skipped} (existing, expired or unsupported; see the node's log).`);
  return { json: { loaded, skipped }, lines };
}

async function upload(tool: Tool, ring: Connection, input: ImportInput): Promise<void> {
  let offset = await ring.call<number>('DYN.UPLOAD', 0, '');
  const bar = tool.terminal.progress('Uploading', 'bytes');
  for await (const piece of input.read()) {
    offset = await ring.call<number>('DYN.UPLOAD', offset, piece);
    bar.update(offset, input.totalBytes);
  }
}

/** Returns the number of keys in the file once `loading` has succeeded. */
async function showProgress(
  tool: Tool,
  monitor: Connection,
  loading: Promise<number>,
): Promise<number> {
  const bar = tool.terminal.progress('Loading', 'keys');
  const finished = loading.then(() => true);
  for (;;) {
    const isDone = await Promise.race([finished, tool.sleep(pollMs).catch(noop)]);
    const info = await monitor.info('replication');
    const totalKeys = Number(info.get('import_total_keys'));
    if (totalKeys > 0) bar.update(Number(info.get('import_processed_keys')), totalKeys);
    if (isDone) return totalKeys;
  }
}

function explainLoadError(error: Error): never {
  error.message = error.message
    .replace('add SKIPUNSUPPORTED', 'add --skip-unsupported')
    .replace('add EVICT', 'add --evict');
  throw error;
}
