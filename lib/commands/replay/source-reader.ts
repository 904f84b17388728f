/** Reads the files of a dump or an AOF as one sequence of keys and commands. */

import { CodecError } from '../../base/byte-reader.ts';
import { StoreError } from '../../base/errors.ts';
import { AofReader, type LoggedCommand, startsCommandLog } from '../../redis/rdb/aof-reader.ts';
import { DumpFileReader, type DumpPart, defaultSplitBytes } from '../../redis/rdb/dump-file.ts';
import type { CommandDeps } from '../core/deps.ts';
import { isTemporaryFile } from './temporary-file.ts';

/** The files cannot be loaded. Raised before anything is stored. */
export class LoadError extends Error {}

export interface Source {
  readonly format: 'rdb' | 'aof';
  /** Relative to `dir`, in the order of replay. */
  readonly paths: readonly string[];
}

export interface SourceCommand extends LoggedCommand {
  readonly path: string;
}

export type SourcePart = DumpPart | SourceCommand;

/** A request of another client takes several turns of the event loop, and each turn parses one piece. */
const pieceBytes = 64 * 1024;

/** With `splitsValues`, a large collection arrives in pieces. */
export async function* readSource(
  { disk, settings }: Pick<CommandDeps, 'disk' | 'settings'>,
  { format, paths }: Source,
  splitsValues = false,
): AsyncGenerator<SourcePart> {
  for (const path of paths) {
    // A crash can truncate an AOF in dir, but a file that was sent here must be whole.
    const mayBeTruncated =
      path === paths.at(-1) &&
      !isTemporaryFile(path) &&
      settings.number('aof-load-truncated') === 1;
    const parser = new FileParser(path, format, splitsValues ? defaultSplitBytes : undefined);
    try {
      for await (const piece of disk.files.readChunks(path, pieceBytes)) yield* parser.take(piece);
      yield* parser.finish(mayBeTruncated);
    } catch (error) {
      throw fileError(path, error);
    }
  }
}

/** Turns a read or parse failure into a LoadError that names the file. */
export function fileError(path: string, error: unknown): unknown {
  const isExpected = error instanceof CodecError || error instanceof StoreError;
  const place = isTemporaryFile(path) ? '' : ` (in ${JSON.stringify(path)})`;
  return isExpected ? new LoadError(error.message + place) : error;
}

/** One file: an RDB section, commands, or both. The content decides, not the file name. */
class FileParser {
  readonly #path: string;
  readonly #format: Source['format'];
  readonly #splitBytes: number | undefined;
  #dump: DumpFileReader | undefined;
  #log: AofReader | undefined;
  #bytes = 0;
  #trailingBytes = 0;

  constructor(path: string, format: Source['format'], splitBytes: number | undefined) {
    this.#splitBytes = splitBytes;
    this.#path = path;
    this.#format = format;
  }

  *take(piece: Buffer): Generator<SourcePart> {
    if (this.#bytes === 0 && !startsCommandLog(piece))
      this.#dump = new DumpFileReader(this.#splitBytes);
    this.#bytes += piece.length;
    if (this.#dump === undefined) yield* this.#commands(piece);
    else yield* this.#dump.take(piece);
    if (this.#dump?.isComplete) yield* this.#finishDump(this.#dump);
  }

  *finish(mayBeTruncated: boolean): Generator<SourcePart> {
    if (this.#bytes === 0 && this.#format === 'rdb') throw new CodecError('the file is empty');
    if (this.#dump !== undefined) yield* this.#finishDump(this.#dump);
    if (this.#trailingBytes > 0) yield { ignored: `${this.#trailingBytes} bytes after the dump` };
    const incompleteBytes = this.#log?.incompleteBytes ?? 0;
    if (incompleteBytes === 0) return;
    const tail = `an incomplete command or transaction at byte ${this.#bytes - incompleteBytes}`;
    if (!mayBeTruncated) throw new CodecError(`the file is truncated: it ends with ${tail}`);
    yield { ignored: `${tail} of the truncated file ${this.#path}` };
  }

  *#finishDump(dump: DumpFileReader): Generator<SourcePart> {
    this.#dump = undefined;
    const rest = yield* dump.finish();
    if (rest.length > 0) yield* this.#commands(rest);
  }

  *#commands(bytes: Buffer): Generator<SourceCommand> {
    // Redis ignores padding after a dump, but not after the preamble of an AOF.
    const mayBePadding = this.#log === undefined && this.#format === 'rdb';
    if (mayBePadding && (this.#trailingBytes > 0 || !startsCommandLog(bytes))) {
      this.#trailingBytes += bytes.length;
      return;
    }
    this.#log ??= new AofReader(this.#bytes - bytes.length);
    for (const { args, offset } of this.#log.take(bytes)) yield { args, offset, path: this.#path };
  }
}
