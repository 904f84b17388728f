/**
 * The identity of a node that is its whole ring, once more in a file beside the storage. All rows
 * of a small storage lie in one file of the engine, and without the key of the ring none of the
 * records that are left elsewhere is found. It counts only for `salvage yes`: a node whose storage
 * has gone must not begin anew by itself.
 *
 *   file = a sealed row: see `identity.ts`
 */
import { StoreError } from '../../base/errors.ts';
import type { System } from '../../base/runtime/ports.ts';
import { aloneName as fileName } from '../../storage/engine/clean-stop.ts';
import { bodyEnd, bodyStart, isSound, sealRow } from '../../storage/engine/row.ts';
import type { SmallFiles } from '../../storage/engine/storage.ts';
import { decodeIdentity, encodeIdentity, type Identity } from './identity.ts';
import type { Topology } from './topology.ts';

const fileKey = Buffer.from(fileName);

export class SpareIdentity {
  readonly #files: SmallFiles;
  readonly #system: System;
  #last: Promise<void> = Promise.resolve();

  constructor(files: SmallFiles, system: System) {
    this.#files = files;
    this.#system = system;
  }

  /** undefined: there is none, or it is damaged. */
  async read(): Promise<Identity | undefined> {
    const row = await this.#files.read(fileName);
    if (row === undefined || !isSound(fileKey, row, this.#system.hashes.crc32)) return undefined;
    return decodeIdentity(row.subarray(bodyStart, bodyEnd(row)));
  }

  /** Keeps the file as long as the node is alone; settles when it is so now. */
  follow(topology: Topology): Promise<void> {
    let wasAlone: boolean | undefined;
    const look = (): void => {
      const { identity, isAlone } = topology;
      if (isAlone === wasAlone) return;
      wasAlone = isAlone;
      this.#last = this.#last.then(() => this.#keep(isAlone ? identity : undefined));
    };
    look();
    topology.onChange(look);
    return this.#last;
  }

  /** A failure leaves the rows of the storage, which are enough while nothing is damaged. */
  async #keep(identity: Identity | undefined): Promise<void> {
    try {
      const row = await this.#files.read(fileName);
      if (identity === undefined) {
        if (row !== undefined) await this.#files.remove(fileName);
        return;
      }
      const wanted = this.#sealed(encodeIdentity(identity));
      if (row?.equals(wanted) !== true) await this.#files.write(fileName, wanted, true);
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
      this.#system.log.verbose('the spare identity could not be written', { code: error.code });
    }
  }

  #sealed(body: Buffer): Buffer {
    const { crc32 } = this.#system.hashes;
    return sealRow(fileKey, body.length, (row, offset) => row.set(body, offset), crc32);
  }
}
