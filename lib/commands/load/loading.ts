/** DYN.LOAD: imports a dump or an append-only file. */

import { RedisError } from '../../base/errors.ts';
import type { Reply } from '../../redis/resp/reply.ts';
import type { Command, CommandContext, Handler } from '../core/command.ts';
import { OptionReader } from '../protocol/arguments.ts';
import { toErrorReply } from '../protocol/errors.ts';
import { replayAof } from '../replay/aof-replay.ts';
import type { AofSupport } from '../replay/aof-support.ts';
import { createInternalContext } from '../replay/internal-context.ts';
import type { Source } from '../replay/source-reader.ts';
import { LoadError, readSource, type SourcePart } from '../replay/source-reader.ts';
import { flushDataset } from './dataset.ts';
import { EvictionWatch } from './eviction-watch.ts';
import { checkDump, KeyLoader } from './key-loader.ts';
import { KeySelection, selectionSyntax } from './key-selection.ts';
import { type SourceChoice, selectSource } from './source-selection.ts';
import { takeUpload } from './uploads.ts';

interface LoadOptions {
  readonly choice: SourceChoice | 'upload';
  readonly replaces: boolean;
  readonly flushes: boolean;
  readonly skipsUnsupported: boolean;
  readonly mayEvict: boolean;
  readonly selection: KeySelection;
}

function readOptions(args: readonly Buffer[]): LoadOptions {
  const options = new OptionReader(args, 1);
  let choice: LoadOptions['choice'] = 'newest';
  let [replaces, flushes, skipsUnsupported, mayEvict] = [false, false, false, false];
  const selection = new KeySelection();
  while (!options.done) {
    if (selection.takeOption(options)) continue;
    if (options.take('replace')) replaces = true;
    else if (options.take('flush')) flushes = true;
    else if (options.take('skipunsupported')) skipsUnsupported = true;
    else if (options.take('evict')) mayEvict = true;
    else if (choice !== 'newest') options.reject();
    else if (options.take('rdb')) choice = 'rdb';
    else if (options.take('aof')) choice = 'aof';
    else if (options.take('upload')) choice = 'upload';
    else if (options.take('file')) choice = { path: options.value().toString() };
    else options.reject();
  }
  return { choice, replaces, flushes, skipsUnsupported, mayEvict, selection };
}

/** Returns the number of keys stored. */
async function load(
  call: CommandContext,
  args: readonly Buffer[],
  aof?: AofSupport,
): Promise<Reply> {
  const options = readOptions(args);
  const { choice } = options;
  const upload = choice === 'upload' ? takeUpload(call.session) : undefined;
  try {
    if (choice !== 'upload')
      return await loadSource(
        call,
        await selectSource({ ...call.deps, aof }, choice),
        options,
        aof,
      );
    if (upload === undefined) throw new LoadError('this connection has not uploaded a file');
    await upload.close();
    return await loadSource(call, { format: 'rdb', paths: [upload.name] }, options, aof);
  } catch (error) {
    if (!(error instanceof LoadError)) throw error;
    throw new RedisError(`ERR nothing was loaded: ${error.message}`);
  } finally {
    await upload?.remove();
  }
}

/** Validates the whole source before it changes anything. */
async function loadSource(
  client: CommandContext,
  source: Source,
  options: LoadOptions,
  aof: AofSupport | undefined,
): Promise<number> {
  const { deps } = client;
  const call = createInternalContext(client);
  const progress = { totalKeys: 0, processedKeys: 0 };
  if (deps.imports !== undefined) deps.imports.fileProgress = progress;
  deps.system.log.notice('DYN.LOAD started', { files: source.paths });
  const loadParts = async (allParts: () => AsyncIterable<SourcePart>): Promise<number> => {
    const parts = (): AsyncIterable<SourcePart> => options.selection.filter(allParts());
    const summary = await checkDump(call, parts());
    if (summary === 'needs replay') return replayAof(call, aof, source, loadParts);
    if (summary.unsupported !== undefined && !options.skipsUnsupported)
      throw new LoadError(`${summary.unsupported}; add SKIPUNSUPPORTED to load the other keys`);
    if (deps.imports?.isActive) throw new LoadError('REPLICAOF has made the ring read-only');
    progress.totalKeys = summary.keys;
    if (options.flushes) await flushDataset(call);
    const loader = new KeyLoader(call, { name: 'DYN.LOAD', replaces: options.replaces, progress });
    const watch = options.mayEvict ? undefined : await EvictionWatch.start(deps);
    try {
      await loader.load(watch?.during(parts()) ?? parts());
      await watch?.check();
    } catch (error) {
      const reason = error instanceof LoadError ? `ERR ${error.message}` : toErrorReply(error).text;
      throw new RedisError(`${reason} (${loader.stored} keys were loaded: try again)`);
    }
    return loader.stored;
  };
  return loadParts(() => readSource(deps, source, true));
}

export const loadCommand: Command = {
  group: 'dynamo',
  since: '0.1.0',
  name: 'dyn.load',
  arity: -1,
  flags: ['write', 'denyoom', 'admin', 'noscript', 'no_multi'],
  summary: 'Import a Redis dump or append-only file',
  syntax: `[RDB | AOF | FILE path | UPLOAD] [REPLACE] [FLUSH] [SKIPUNSUPPORTED] [EVICT] ${selectionSyntax} [SLOTS first last [SLOTS first last ...]]`,
  handler: load,
};

/**
 * Returns the command table with a DYN.LOAD that replays append-only files through `aof`, which is
 * undefined on nodes that cannot start a scratch node.
 */
export function withAofSupport(
  rows: readonly Command[],
  aof: AofSupport | undefined,
): readonly Command[] {
  const handler: Handler = (call, args) => load(call, args, aof);
  return rows.map((row) => (row.name === loadCommand.name ? { ...row, handler } : row));
}
