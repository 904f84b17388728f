/** This node's records and hints as they were at one instant, readable page by page. */

import { StoreError } from '../../base/errors.ts';
import {
  familyRange,
  hintKey,
  hintRange,
  keyFamilies,
  parseHintKey,
} from '../../storage/engine/keys.ts';
import type { Snapshot } from '../../storage/engine/storage.ts';
import type { Store } from '../../storage/engine/store.ts';
import { encodedRecordInRow } from '../../storage/records/stored-record.ts';
import { readPage } from '../../storage/replica/rows/row-pages.ts';
import type { SnapshotPage } from './snapshot-messages.ts';

const pageRows = 1000;

export class LocalSnapshot {
  readonly #store: Pick<Store, 'verify'>;
  readonly #view: Snapshot;
  readonly #targets: readonly Buffer[];

  /** `targets` are the IDs of the nodes for which this one may hold hints. */
  constructor(store: Pick<Store, 'snapshot' | 'verify'>, targets: readonly Buffer[]) {
    this.#store = store;
    this.#targets = targets;
    this.#view = store.snapshot();
  }

  /** Stream 0 has the node's own records, and each further one has the hints for one node. */
  get streams(): number {
    return 1 + this.#targets.length;
  }

  /** Reads the rows of a stream from the data key `from` on. Fails if one of them is corrupt. */
  async read(stream: number, from: Buffer): Promise<SnapshotPage> {
    const target = this.#targets[stream - 1];
    if (from[0] !== keyFamilies.data || (stream > 0 && target === undefined))
      throw new StoreError('format', 'the snapshot has no such range');
    const range = target
      ? { ...hintRange(target), from: hintKey(target, from) }
      : { ...familyRange('data'), from };
    const page = await readPage(this.#view, range, pageRows);
    const rows = page.rows.map(({ key, value }) => {
      if (!this.#store.verify(key, value)) throw new StoreError('corrupt');
      return { key: target ? parseHintKey(key).dataKey : key, record: encodedRecordInRow(value) };
    });
    return { rows, isLast: page.isLast };
  }

  close(): Promise<void> {
    return this.#view.close();
  }
}
