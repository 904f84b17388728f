/**
 * Supplies candidates for eviction by sweeping over the stored keys, one page at a time. Their order
 * is that of their hashes, so a page is a random sample apart from keys that share a hash tag.
 */
import { StoreError } from '../../base/errors.ts';
import { timestampToMs } from '../../model/causal/hybrid-clock.ts';
import { newWinnerView, peekWinner } from '../../model/causal/record-codec.ts';
import { collectionKeyOf, elementRange, isElementKey } from '../../storage/engine/element-keys.ts';
import { familyRange, keySuccessor, parseCleanupIndexKey } from '../../storage/engine/keys.ts';
import type { StorageEntry } from '../../storage/engine/storage.ts';
import type { Store } from '../../storage/engine/store.ts';
import { countedRecordState, isLiveState } from '../../storage/records/counters.ts';
import { storedCollectionKind } from '../../storage/records/meta-row.ts';
import { parseRecordKey, type RecordKey } from '../../storage/records/record-key.ts';
import { recordStart } from '../../storage/records/stored-record.ts';
import type { Replica } from '../../storage/replica/replica.ts';
import { readPage } from '../../storage/replica/rows/row-pages.ts';

const pageRows = 256;

export interface Candidate {
  readonly recordKey: RecordKey;
  /** For a collection, the time of its creation. */
  readonly writtenAtMs: number;
  readonly expireAtMs: number;
  readonly isCollection: boolean;
  /** The size of the key's rows. Infinite if a collection extends beyond the page. */
  bytes: number;
}

export interface CandidatePage {
  readonly candidates: readonly Candidate[];
  /** True if the sweep has reached the end and starts over. */
  readonly isLast: boolean;
}

export class KeySampler {
  readonly #store: Store;
  readonly #replica: Replica;
  readonly #winner = newWinnerView();
  #nextData: Buffer | undefined;
  #nextExpiring: Buffer | undefined;

  /** Owners that start at different keys do not evict the same ones. */
  constructor(store: Store, replica: Replica, startAt: Buffer) {
    this.#store = store;
    this.#replica = replica;
    this.#nextData = startAt;
  }

  async nextPage(): Promise<CandidatePage> {
    const { from, to } = familyRange('data');
    const { rows, isLast } = await readPage(
      this.#store,
      { from: this.#nextData ?? from, to },
      pageRows,
    );
    const candidates: Candidate[] = [];
    let open: Candidate | undefined;
    for (const entry of rows) {
      if (!isElementKey(entry.key)) {
        open = this.#toCandidate(entry);
        if (open !== undefined) candidates.push(open);
      } else if (open !== undefined) open.bytes += entry.key.length + entry.value.length;
    }
    const last = rows.at(-1);
    if (!isLast && open?.isCollection === true) open.bytes = Number.POSITIVE_INFINITY;
    this.#nextData =
      isLast || last === undefined ? undefined : elementRange(collectionKeyOf(last.key)).to;
    return { candidates, isLast };
  }

  /** Like `nextPage`, but reads only keys that have a TTL. That pays off if they are few. */
  async nextExpiringPage(): Promise<CandidatePage> {
    const { from, to } = familyRange('expires');
    const range = { from: this.#nextExpiring ?? from, to, keysOnly: true };
    const { rows, isLast } = await readPage(this.#store, range, pageRows);
    const candidates: Candidate[] = [];
    for (const entry of rows) {
      const key = parseCleanupIndexKey(entry.key).dataKey;
      const value = await this.#readIfIntact(key);
      const candidate = value && this.#toCandidate({ key, value });
      if (candidate?.isCollection) candidate.bytes = Number.POSITIVE_INFINITY;
      if (candidate) candidates.push(candidate);
    }
    const last = rows.at(-1);
    this.#nextExpiring = isLast || last === undefined ? undefined : keySuccessor(last.key);
    return { candidates, isLast };
  }

  async #readIfIntact(key: Buffer): Promise<Buffer | undefined> {
    try {
      return await this.#store.get(key);
    } catch (error) {
      if (error instanceof StoreError && error.code === 'corrupt') return undefined;
      throw error;
    }
  }

  #toCandidate({ key, value: row }: StorageEntry): Candidate | undefined {
    if (!this.#store.verify(key, row)) return undefined;
    const recordKey = parseRecordKey(key);
    const state = countedRecordState(row, this.#replica.flushed.of(recordKey.db), this.#winner);
    if (!isLiveState(state)) return undefined;
    const { order, expireAtMs } = peekWinner(row, recordStart(row), this.#winner);
    const isCollection = storedCollectionKind(row) !== 0;
    const bytes = key.length + row.length;
    return { recordKey, writtenAtMs: timestampToMs(order), expireAtMs, isCollection, bytes };
  }
}
