/** This node's durable copy of the import state. */

import { CodecError } from '../../base/byte-reader.ts';
import { noop } from '../../base/maybe-promise.ts';
import type { System } from '../../base/runtime/interfaces.ts';
import {
  decodeSavedImport,
  defaultOptions,
  encodeImportState,
  noImport,
  type SavedImport,
} from '../../commands/replicaof/import-state.ts';
import type { DataFiles } from '../../storage/engine/storage.ts';

const fileName = 'import-state';

export interface ImportStoreDeps {
  readonly files: Pick<DataFiles, 'read' | 'write'>;
  readonly system: System;
  readonly ringKey: Buffer;
  /** Undefined lets keys expire again. */
  freezeExpiry(atMs: number | undefined): void;
}

export class ImportStore {
  state: SavedImport;
  readonly #deps: ImportStoreDeps;
  #saved: SavedImport;
  #lastWrite: Promise<void> = Promise.resolve();

  /** Must be called before any record is checked for expiry. */
  static async open(deps: ImportStoreDeps): Promise<ImportStore> {
    const { hashes, log } = deps.system;
    const ring = hashes.sha256(deps.ringKey).toString('hex', 0, 16);
    const bytes = await deps.files.read(fileName);
    try {
      const saved = bytes && decodeSavedImport(bytes);
      if (saved?.ring === ring) return new ImportStore(deps, saved);
    } catch (error) {
      if (!(error instanceof CodecError)) throw error;
      log.warning(`ignoring the file ${fileName}`, { error: error.message });
    }
    return new ImportStore(deps, { ring, record: noImport, options: defaultOptions });
  }

  private constructor(deps: ImportStoreDeps, state: SavedImport) {
    this.#deps = deps;
    this.state = state;
    this.#saved = state;
    this.#applyExpiry();
  }

  /** Takes effect at once, but is durable only after `sync`. */
  update(change: Partial<SavedImport>): void {
    this.state = { ...this.state, ...change };
    this.#applyExpiry();
  }

  sync(): Promise<void> {
    const written = this.#lastWrite.then(async () => {
      const { state } = this;
      if (state !== this.#saved)
        await this.#deps.files.write(fileName, encodeImportState(state), true);
      this.#saved = state;
    });
    this.#lastWrite = written.catch(noop);
    return written;
  }

  #applyExpiry(): void {
    const { isActive, startedAtMs } = this.state.record;
    this.#deps.freezeExpiry(isActive ? startedAtMs : undefined);
  }
}
