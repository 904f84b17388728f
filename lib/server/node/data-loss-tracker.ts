/**
 * Persists the number of records that a single-node ring has lost from its disk. No replica can
 * restore them, so the loss is reported on every startup until the operator acknowledges it with
 * CONFIG RESETSTAT or the ring gains another member.
 *
 *   row `losses` = u8 version 1 | records u48
 */
import { noop } from '../../base/maybe-promise.ts';
import type { System } from '../../base/runtime/interfaces.ts';
import { corruptRow, readMetadataRow } from '../../cluster/membership/mirrored-rows.ts';
import { nodeMetadataKey } from '../../storage/engine/keys.ts';
import { encodeNodeMetadata } from '../../storage/engine/node-metadata.ts';
import type { Store } from '../../storage/engine/store.ts';

const rowName = 'losses';
const version = 1;

export class DataLossTracker {
  readonly #store: Store;
  readonly #system: System;
  #previouslyLost: number;

  private constructor(store: Store, system: System, previouslyLost: number) {
    this.#store = store;
    this.#system = system;
    this.#previouslyLost = previouslyLost;
  }

  static async load(
    store: Store,
    system: System,
    isSingleNode: () => boolean,
  ): Promise<DataLossTracker> {
    const found = await readMetadataRow(store, nodeMetadataKey(rowName), (row) =>
      row[0] === version ? row.readUIntBE(1, 6) : undefined,
    );
    const isKnown = found !== undefined;
    // Even a corrupt row proves that at least one record was lost.
    const losses = new DataLossTracker(store, system, found === corruptRow ? 1 : (found ?? 0));
    if (isKnown && !isSingleNode()) losses.reset();
    else if (isKnown) losses.#logWarning();
    store.verified.listen(() => {
      if (isSingleNode()) losses.#persist();
    }, noop);
    return losses;
  }

  /** Number of records found missing in earlier runs. */
  get previouslyLost(): number {
    return this.#previouslyLost;
  }

  reset(): void {
    this.#previouslyLost = 0;
    this.#write({ key: nodeMetadataKey(rowName), row: undefined, previous: undefined });
  }

  #logWarning(): void {
    this.#system.log.warning(
      'an earlier startup detected lost records; restore a backup, or acknowledge the loss ' +
        'with CONFIG RESETSTAT',
      { records: this.#previouslyLost },
    );
  }

  #persist(): void {
    const { lostRecords } = this.#store;
    if (lostRecords === 0) return;
    const bytes = Buffer.alloc(7);
    bytes[0] = version;
    bytes.writeUIntBE(this.#previouslyLost + lostRecords, 1, 6);
    this.#write(encodeNodeMetadata(rowName, bytes, this.#system.hashes.crc32));
  }

  /**
   * Write errors are ignored, because the next startup will then detect or report the loss again.
   */
  #write(change: ReturnType<typeof encodeNodeMetadata>): void {
    this.#store.write([change]).listen(noop, noop);
  }
}
