/**
 * Keeps a backup of a single-node ring's identity in a file next to the database. A small database
 * fits in one LevelDB file, and if the ring key is lost with it, no surviving record can be looked
 * up. The backup is used only with `salvage yes`, because a node that has lost its storage must not
 * silently start empty.
 *
 * The file contains one checksummed row, encoded as in `identity.ts`.
 */
import { StoreError } from '../../base/errors.ts';
import type { System } from '../../base/runtime/interfaces.ts';
import {
  buildChecksummedRow,
  isRowIntact,
  rowBodyEnd,
  rowBodyStart,
} from '../../storage/engine/row.ts';
import { singleNodeFileName as fileName } from '../../storage/engine/shutdown-marker.ts';
import type { DataFiles } from '../../storage/engine/storage.ts';
import { decodeIdentity, encodeIdentity, type Identity } from './identity.ts';
import type { Topology } from './topology.ts';

const fileKey = Buffer.from(fileName);

export class IdentityBackup {
  readonly #files: DataFiles;
  readonly #system: System;
  #lastWrite: Promise<void> = Promise.resolve();

  constructor(files: DataFiles, system: System) {
    this.#files = files;
    this.#system = system;
  }

  /** Returns undefined if the file is missing or corrupt. */
  async read(): Promise<Identity | undefined> {
    const row = await this.#files.read(fileName);
    if (row === undefined || !isRowIntact(fileKey, row, this.#system.hashes.crc32))
      return undefined;
    return decodeIdentity(row.subarray(rowBodyStart, rowBodyEnd(row)));
  }

  /**
   * Keeps the file present exactly while this node is the only member. Resolves once it reflects
   * the current state.
   */
  track(topology: Topology): Promise<void> {
    let wasSingleNode: boolean | undefined;
    const update = (): void => {
      const { identity, isSingleNode } = topology;
      if (isSingleNode === wasSingleNode) return;
      wasSingleNode = isSingleNode;
      this.#lastWrite = this.#lastWrite.then(() =>
        this.#write(isSingleNode ? identity : undefined),
      );
    };
    update();
    topology.onChange(update);
    return this.#lastWrite;
  }

  /**
   * Writes or deletes the backup. A failure is only logged, because the database rows suffice
   * unless they are corrupted.
   */
  async #write(identity: Identity | undefined): Promise<void> {
    try {
      const row = await this.#files.read(fileName);
      if (identity === undefined) {
        if (row !== undefined) await this.#files.remove(fileName);
        return;
      }
      const expected = this.#sealed(encodeIdentity(identity));
      if (row?.equals(expected) !== true) await this.#files.write(fileName, expected, true);
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
      this.#system.log.verbose('could not write the identity backup', { code: error.code });
    }
  }

  #sealed(body: Buffer): Buffer {
    const { crc32 } = this.#system.hashes;
    return buildChecksummedRow(fileKey, body.length, (row, offset) => row.set(body, offset), crc32);
  }
}
