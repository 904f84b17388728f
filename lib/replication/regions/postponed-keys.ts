/** Holds the keys whose reconciliation must wait for the writes of other regions (rule: region gaps). */

import type { Timestamp } from '../../model/causal/hybrid-clock.ts';
import { copyRecordKey, type RecordKey } from '../../storage/records/record-key.ts';

/** A key that does not fit is reconciled when a command next finds it inconsistent. */
const maxKeys = 100_000;

export class PostponedKeys {
  readonly #keys = new Map<string, { readonly meta: RecordKey; readonly timestamp: Timestamp }>();

  add(meta: RecordKey, timestamp: Timestamp): void {
    if (this.#keys.size < maxKeys)
      this.#keys.set(meta.id, { meta: copyRecordKey(meta), timestamp });
  }

  takeUpTo(reached: Timestamp): readonly RecordKey[] {
    const due = [...this.#keys].filter(([, { timestamp }]) => timestamp <= reached);
    for (const [id] of due) this.#keys.delete(id);
    return due.map(([, { meta }]) => meta);
  }
}
