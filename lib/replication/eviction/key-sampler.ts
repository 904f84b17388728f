/**
 * Supplies candidates for eviction by sweeping over the stored keys, one page at a time. Their order
 * is that of their hashes, so a page is a random sample apart from keys that share a hash tag.
 *
 * A sweep must also read tombstones, which in a small and busy ring outnumber the keys a hundredfold.
 * As long as the candidates fit in memory, the sampler therefore remembers those that it has seen or
 * that are written, and stops sweeping once it knows them all.
 */
import { mapKey } from '../../base/bytes.ts';
import { StoreError } from '../../base/errors.ts';
import type { System } from '../../base/runtime/interfaces.ts';
import { timestampToMs } from '../../model/causal/hybrid-clock.ts';
import { newWinnerView, peekWinner } from '../../model/causal/record-codec.ts';
import {
  familyRange,
  keySuccessor,
  parseCleanupIndexKey,
  scanCursorStep,
} from '../../storage/engine/keys.ts';
import type { Store } from '../../storage/engine/store.ts';
import {
  countedRecordState,
  expiringKeysCounter,
  isLiveState,
  liveKeysCounter,
} from '../../storage/records/counters.ts';
import type { FlushTimestamps } from '../../storage/records/flush-timestamps.ts';
import { storedCollectionKind } from '../../storage/records/meta-row.ts';
import { parseRecordKey, type RecordKey } from '../../storage/records/record-key.ts';
import { recordStart } from '../../storage/records/stored-record.ts';
import type { Replica } from '../../storage/replica/replica.ts';
import { readPage } from '../../storage/replica/rows/row-pages.ts';
import { type KeyScanner, scanPositionEnd } from '../../storage/replica/scanner.ts';
import { type Candidate, CandidateSet } from './candidates.ts';

const sampleKeys = 512;
const pageKeys = 128;
/** A sample is used as it is after this many pages. */
const maxSamplePages = 64;
/** Below this share of keys with a TTL, they are found through the cleanup index. */
const sparseShare = 0.1;

export interface KeySamplerDeps {
  readonly system: System;
  readonly store: Store;
  readonly replica: Replica;
  readonly scanner: KeyScanner;
  /** The memory for remembering candidates. */
  readonly maxCandidateBytes: number;
  /** The number of databases for clients. Any higher one holds the server's own records. */
  databases(): number;
}

export class KeySampler {
  /** The known candidates do not reflect any later flush. */
  readonly #flushed: FlushTimestamps;
  readonly #deps: KeySamplerDeps;
  readonly #isVolatile: boolean;
  readonly #winner = newWinnerView();
  /** The scan position of each database. */
  readonly #next = new Map<number, number>();
  #nextExpiring: Buffer | undefined;
  /** Undefined once the candidates have outgrown their memory. */
  #known: CandidateSet | undefined = new CandidateSet();
  /** For each database that may have unknown candidates, the scan positions left to sweep. */
  readonly #unswept = new Map<number, number>();
  #keysAtOverflow = 0;

  /** With `isVolatile`, only keys that have a TTL are candidates. */
  constructor(deps: KeySamplerDeps, isVolatile: boolean) {
    this.#deps = deps;
    this.#isVolatile = isVolatile;
    this.#flushed = deps.replica.flushed;
    for (const [db, keys] of this.#countCandidates().entries())
      if (keys > 0 || !deps.replica.rows.isCommitted) this.#unswept.set(db, scanPositionEnd);
  }

  /** True if a new sampler would do better than this one. */
  get isOutdated(): boolean {
    if (this.#flushed !== this.#deps.replica.flushed) return true;
    return this.#known === undefined && 2 * sum(this.#countCandidates()) < this.#keysAtOverflow;
  }

  get knowsAll(): boolean {
    return this.#known !== undefined && this.#unswept.size === 0;
  }

  /** True if the candidates do not fit in memory, so every sample must be read from disk. */
  get keepsSweeping(): boolean {
    return this.#known === undefined;
  }

  /** Call for each write of a top-level key. */
  onWrite(recordKey: RecordKey, row: Buffer | undefined): void {
    if (this.#known === undefined) return;
    const candidate = row && this.#toCandidate(recordKey, row);
    if (candidate === undefined) this.forget(mapKey(recordKey.storageKey));
    else this.#remember(candidate);
  }

  forget(name: string): void {
    this.#known?.remove(name);
  }

  #remember(candidate: Candidate): void {
    this.#known?.put(candidate);
    if ((this.#known?.bytes ?? 0) <= this.#deps.maxCandidateBytes) return;
    this.#known = undefined;
    this.#keysAtOverflow = sum(this.#countCandidates());
  }

  async sample(): Promise<readonly Candidate[]> {
    const { store, system } = this.#deps;
    const sample = new Map<string, Candidate>();
    for (let pages = 0; pages < maxSamplePages && sample.size < sampleKeys; pages += 1) {
      if (this.knowsAll) return this.#known?.sample(sampleKeys, system.random) ?? [];
      await store.readable();
      for (const candidate of await this.#nextPage()) {
        sample.set(candidate.name, candidate);
        // A write during the read has left a newer entry.
        if (this.#known?.has(candidate.name) === false) this.#remember(candidate);
      }
    }
    return [...sample.values()];
  }

  #countCandidates(): readonly number[] {
    return this.#count(this.#isVolatile ? expiringKeysCounter : liveKeysCounter);
  }

  #count(counterOf: (db: number) => number): readonly number[] {
    const { store, databases } = this.#deps;
    return Array.from({ length: databases() }, (_, db) => store.counter(counterOf(db)));
  }

  /** Reads from a database that is chosen in proportion to its candidates. */
  async #nextPage(): Promise<readonly Candidate[]> {
    const { scanner, system } = this.#deps;
    const counts = this.#countCandidates();
    for (const [db, keys] of counts.entries()) if (keys <= 0) this.#unswept.delete(db);
    if (sum(counts) <= 0) return [];
    if (sum(counts) < sparseShare * sum(this.#count(liveKeysCounter)))
      return this.#nextExpiringPage();
    let rank = system.random.u48() % sum(counts);
    const db = counts.findIndex((keys) => {
      rank -= keys;
      return rank < 0;
    });
    // Owners that start at different keys do not evict the same ones.
    const from =
      this.#next.get(db) ?? system.random.below(scanPositionEnd / scanCursorStep) * scanCursorStep;
    // Long pages cost less per key, but a sample must mix the databases.
    const count = counts[db] === sum(counts) ? sampleKeys : pageKeys;
    const { next = scanPositionEnd, found } = await scanner.select(db, from, count, (key, row) =>
      this.#toCandidate(parseRecordKey(key), row),
    );
    this.#next.set(db, next % scanPositionEnd);
    const left = (this.#unswept.get(db) ?? 0) - (next - from);
    if (left > 0) this.#unswept.set(db, left);
    else this.#unswept.delete(db);
    return found;
  }

  /** Reads only keys that have a TTL. That pays off if they are few. */
  async #nextExpiringPage(): Promise<readonly Candidate[]> {
    const { from, to } = familyRange('expires');
    const range = { from: this.#nextExpiring ?? from, to, keysOnly: true };
    const { rows, isLast } = await readPage(this.#deps.store, range, pageKeys);
    const candidates: Candidate[] = [];
    for (const entry of rows) {
      const key = parseCleanupIndexKey(entry.key).dataKey;
      const row = await this.#readIfIntact(key);
      const candidate = row && this.#toCandidate(parseRecordKey(key), row);
      if (candidate !== undefined) candidates.push(candidate);
    }
    const last = rows.at(-1);
    this.#nextExpiring = isLast || last === undefined ? undefined : keySuccessor(last.key);
    if (isLast) this.#unswept.clear();
    return candidates;
  }

  async #readIfIntact(key: Buffer): Promise<Buffer | undefined> {
    const { store } = this.#deps;
    try {
      const row = await store.get(key);
      return row !== undefined && store.verify(key, row) ? row : undefined;
    } catch (error) {
      if (error instanceof StoreError && error.code === 'corrupt') return undefined;
      throw error;
    }
  }

  #toCandidate({ db, slot, hash32, storageKey }: RecordKey, row: Buffer): Candidate | undefined {
    const { replica, databases } = this.#deps;
    if (db >= databases()) return undefined;
    const state = countedRecordState(row, replica.flushed.of(db), this.#winner);
    if (!isLiveState(state)) return undefined;
    const { order, expireAtMs } = peekWinner(row, recordStart(row), this.#winner);
    if (this.#isVolatile && expireAtMs === 0) return undefined;
    return {
      name: mapKey(storageKey),
      db,
      slot,
      hash32,
      writtenAtMs: timestampToMs(order),
      expireAtMs,
      isCollection: storedCollectionKind(row) !== 0,
      bytes: storageKey.length + row.length,
    };
  }
}

function sum(counts: readonly number[]): number {
  return counts.reduce((total, count) => total + count, 0);
}
