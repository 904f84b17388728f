/** Applies one snapshot and the stream that follows it. It outlives broken links to the source. */

import { CodecError } from '../../base/byte-reader.ts';
import { sleepFor } from '../../base/runtime/interfaces.ts';
import type { CommandContext } from '../../commands/core/command.ts';
import type { LoadProgress } from '../../commands/core/deps.ts';
import { checkDump, KeyLoader } from '../../commands/load/key-loader.ts';
import type { KeySelection } from '../../commands/load/key-selection.ts';
import { readHeader } from '../../commands/load/source-selection.ts';
import { LoadError, readSource, type SourcePart } from '../../commands/replay/source-reader.ts';
import type { TemporaryFile } from '../../commands/replay/temporary-file.ts';
import { ImportCancelled, ImportFailure } from '../../commands/replicaof/import-errors.ts';
import { AofReader } from '../../redis/rdb/aof-reader.ts';
import { readAuxField } from '../../redis/rdb/dump-file.ts';
import { RingWriter } from './ring-writer.ts';
import { Spool } from './spool.ts';
import { StreamReplay } from './stream-replay.ts';

/** Grants the importing node access to the ring (rule: import authority). */
export interface ImportAuthority {
  /** False if no majority answers. Throws ImportCancelled if this node may no longer import. */
  confirm(): Promise<boolean>;
  /** Makes the ring empty, or throws if it holds data that must be kept. */
  prepareRing(): Promise<void>;
}

/** All commands before `offset` have been applied, and none after it. */
export interface AppliedPosition {
  readonly offset: number;
  readonly db: number;
}

const retryDelayMs = 200;

export class Applier {
  readonly spool: Spool;
  readonly progress: LoadProgress = { totalKeys: 0, processedKeys: 0 };
  /** The end of the applied stream. Undefined until the snapshot has been loaded. */
  offset: number | undefined;
  /** Undefined while part of a snapshot or of a piece of the stream may be applied. */
  position: AppliedPosition | undefined;
  /** Why the ring is refusing the import's writes, if it is. */
  obstacle: string | undefined;
  readonly #call: CommandContext;
  readonly #authority: ImportAuthority;
  readonly #selection: KeySelection;
  readonly #writer: RingWriter;
  #isCancelled = false;
  #retryDeadlineMs = Number.POSITIVE_INFINITY;

  constructor(call: CommandContext, authority: ImportAuthority, selection: KeySelection) {
    this.#call = call;
    this.#selection = selection;
    this.#authority = authority;
    this.spool = new Spool(call.deps);
    this.#writer = new RingWriter(call, (reason) =>
      this.#pause(reason).then(() => this.#confirm()),
    );
  }

  /** Stops after the writes in flight. */
  cancel(): void {
    this.#isCancelled = true;
    this.spool.end();
  }

  /** Stops at the end of the spool, or when the ring refuses a write more than `graceMs` from now. */
  drain(graceMs: number): void {
    this.#retryDeadlineMs = this.#call.deps.system.clock.monotonicMs() + graceMs;
    this.spool.end();
  }

  /** Replaces the ring's data, removes the file, and returns the stream's initial database. */
  async loadSnapshot(file: TemporaryFile): Promise<number> {
    const call = this.#call;
    const { progress } = this;
    try {
      const summary = await checkDump(call, this.#selection.filter(this.#read(file)));
      if (summary === 'needs replay') throw new LoadError('it is not an RDB file');
      if (summary.unsupported !== undefined) throw new LoadError(summary.unsupported);
      progress.totalKeys = summary.keys;
      await this.#confirm();
      await this.#authority.prepareRing();
      const loader = new KeyLoader(call, {
        name: 'loading the snapshot',
        replaces: true,
        progress,
        beforePiece: () => this.#confirm(),
        restore: (db, requests) =>
          this.#confirm()
            .then(() => this.#writer.restore(db, requests))
            .finally(() => this.#clearObstacle()),
      });
      await loader.load(this.#selection.filter(this.#read(file)));
      // A source that is itself a replica relays a stream that does not begin with SELECT.
      const header = await readHeader(call.deps, file.name);
      return Math.max(0, Number(readAuxField(header, 'repl-stream-db')) || 0);
    } catch (error) {
      if (!(error instanceof LoadError)) throw error;
      throw new ImportFailure(`cannot load the snapshot: ${error.message}`);
    } finally {
      await file.remove();
    }
  }

  /** Applies the spool until it ends. */
  async applyStream(from: AppliedPosition, onProgress: () => void): Promise<void> {
    const replay = new StreamReplay(this.#call, this.#writer, this.#selection, from.db);
    const reader = new AofReader(from.offset);
    let endOffset = from.offset;
    const advance = (): void => {
      this.offset = endOffset - reader.incompleteBytes;
      this.position = { offset: this.offset, db: replay.db };
      this.#clearObstacle();
      onProgress();
    };
    advance();
    for await (const piece of this.spool.read()) {
      await this.#confirm();
      this.position = undefined;
      await replay.apply(parseCommands(reader, piece));
      endOffset += piece.length;
      advance();
    }
  }

  async *#read({ name }: TemporaryFile): AsyncGenerator<SourcePart> {
    const { deps } = this.#call;
    for await (const part of readSource(deps, { format: 'rdb', paths: [name] }, true)) {
      if (this.#isCancelled) throw new ImportCancelled();
      yield part;
    }
  }

  async #confirm(): Promise<void> {
    while (!this.#isCancelled && !(await this.#authority.confirm()))
      await this.#pause('a majority of the ring is unreachable');
    if (this.#isCancelled) throw new ImportCancelled();
  }

  async #pause(reason: string): Promise<void> {
    const { clock, timers } = this.#call.deps.system;
    this.obstacle = reason;
    if (clock.monotonicMs() > this.#retryDeadlineMs) throw new ImportFailure(reason);
    await sleepFor(timers, retryDelayMs);
  }

  #clearObstacle(): void {
    this.obstacle = undefined;
  }
}

function parseCommands(reader: AofReader, piece: Buffer): readonly (readonly Buffer[])[] {
  try {
    return Array.from(reader.take(piece), ({ args }) => args);
  } catch (error) {
    if (!(error instanceof CodecError)) throw error;
    throw new ImportFailure('the source sent a malformed command');
  }
}
