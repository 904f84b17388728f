/**
 * Reads several keys atomically and without locks (rule: atomic multi-key
 * reads). There are two ways to prove that the values existed together:
 *
 * - Enough owners hold the same versions, each having read all the keys in one tick. This takes one
 *   round trip, but requires cached records with the same owners.
 * - Two consecutive quorum reads of every key return the same versions. Any transaction that the
 *   first saw in part had reached enough owners for the second to see all of it.
 */

import type { ByteReader } from '../../base/byte-reader.ts';
import type { ByteWriter } from '../../base/byte-writer.ts';
import { emptyBytes, sameBytes } from '../../base/bytes.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import { andThen, awaitAll, Deferred } from '../../base/maybe-promise.ts';
import { peerKinds } from '../../cluster/transport/peer-messages.ts';
import type { Record } from '../../model/causal/record.ts';
import { decodeRecord, encodeCausalState, recordBytes } from '../../model/causal/record-codec.ts';
import { withoutFlushed } from '../../model/causal/visibility.ts';
import { isSameSet } from '../../model/ring/preference-list.ts';
import type { VisibleValue } from '../../model/strings/update.ts';
import { distinctKeys, type RecordKey } from '../../storage/records/record-key.ts';
import { transferMs } from '../messaging/deadlines.ts';
import type { BatchedRequest, BatchTarget } from '../messaging/request-batcher.ts';
import { RequestBatcher } from '../messaging/request-batcher.ts';
import type { AtomicReadResult, KeyValues } from '../operations/coordinator.ts';
import { hasRemoteKeys } from '../quorum/routes.ts';
import type { DigestReadDeps, DigestReads } from './digest-reads.ts';
import { OwnerQuery } from './owner-query.ts';
import { compareStatus, stateDigest, writeComparison } from './read-messages.ts';
import { valueInRecord, valueInRow } from './read-values.ts';

/** The values of an atomic read are all held in memory, so larger ones are read key by key. */
const maxReadBytes = 64 * 1024 * 1024;
/** A mismatch is usually a write in flight, which has arrived by the next round trip. */
const maxComparisons = 2;
/** A request of this size never starts a new message. */
const sameMessage = Number.NEGATIVE_INFINITY;

/** Runs a read once the throttle admits it. */
type Admit = <T>(recordKey: RecordKey, start: () => MaybePromise<T>) => MaybePromise<T>;

export class AtomicReads {
  readonly #deps: DigestReadDeps;
  readonly #reads: DigestReads;
  readonly #admit: Admit;
  readonly #batcher: RequestBatcher;

  constructor(deps: DigestReadDeps, reads: DigestReads, admit: Admit) {
    this.#deps = deps;
    this.#reads = reads;
    this.#admit = admit;
    this.#batcher = new RequestBatcher(deps, peerKinds.compare);
  }

  /** The values may have expired (read-values.ts). */
  read(recordKeys: readonly RecordKey[], r: number): MaybePromise<AtomicReadResult> {
    const { ring, system } = this.#deps;
    const first = recordKeys[0] as RecordKey;
    const owners = ring.ownersOf(first.slot);
    if (
      hasRemoteKeys(ring) &&
      !recordKeys.every(({ slot }) => isSameSet(ring.ownersOf(slot), owners))
    )
      return this.#readTwice(recordKeys, r, 0);
    // Write-backs can spread one key of a transaction as soon as two owners hold all of it.
    const needed = Math.max(r, ring.countUp(owners) - 1);
    let startedAtMs = 0;
    const compared = this.#admit(first, () => {
      startedAtMs = system.clock.monotonicMs();
      return this.#compare(recordKeys, needed, 1);
    });
    return andThen(compared, (values): MaybePromise<AtomicReadResult> => {
      if (values !== undefined) return values;
      return this.#readTwice(recordKeys, needed, system.clock.monotonicMs() - startedAtMs);
    });
  }

  /** Returns undefined unless `needed` owners agree. */
  #compare(
    recordKeys: readonly RecordKey[],
    needed: number,
    attempt: number,
  ): MaybePromise<KeyValues | undefined> {
    const comparison = new Comparison(this.#deps, this.#batcher, recordKeys, needed);
    return andThen(comparison.start(), (outcome) => {
      if (outcome === 'same') return comparison.values;
      if (outcome === 'unknown' || attempt === maxComparisons) return undefined;
      return this.#compare(recordKeys, needed, attempt + 1);
    });
  }

  /** The rounds share one request timeout, of which `waitedMs` has been used. */
  async #readTwice(
    recordKeys: readonly RecordKey[],
    r: number,
    waitedMs: number,
  ): Promise<AtomicReadResult> {
    const distinct = distinctKeys(recordKeys);
    const versions = new Map<string, Buffer>();
    const first = await this.#readEach(distinct, r, waitedMs, ({ id }, record) => {
      versions.set(id, encodeCausalState(record));
    });
    if (!first.fits) return 'too-large';
    // This node's own transactions may reach a peer's disk before its own.
    await awaitAll(distinct, (recordKey) => this.#deps.unreplicated.pendingFor(recordKey));
    const unchanged = new Map<string, VisibleValue | undefined>();
    await this.#readEach(distinct, r, first.waitedMs, ({ id }, record) => {
      if (versions.get(id)?.equals(encodeCausalState(record)))
        unchanged.set(id, valueInRecord(this.#deps, record));
    });
    if (unchanged.size < distinct.length) return 'contended';
    return recordKeys.map(({ id }) => unchanged.get(id));
  }

  /**
   * Stops early if the records are too large. The returned `waitedMs` includes the slowest read,
   * except for its transfer time and its wait for the throttle.
   */
  async #readEach(
    recordKeys: readonly RecordKey[],
    r: number,
    earlierMs: number,
    onRecord: (recordKey: RecordKey, record: Record) => void,
  ): Promise<{ fits: boolean; waitedMs: number }> {
    const { clock } = this.#deps.system;
    let bytes = 0;
    let waitedMs = earlierMs;
    const read = (recordKey: RecordKey): MaybePromise<void> => {
      if (bytes > maxReadBytes) return undefined;
      const sinceMs = clock.monotonicMs() - earlierMs;
      return andThen(this.#reads.readRecordSince(recordKey, r, sinceMs), (record) => {
        const size = recordBytes(record);
        bytes += size;
        waitedMs = Math.max(waitedMs, clock.monotonicMs() - sinceMs - transferMs(size));
        onRecord(recordKey, record);
      });
    };
    await awaitAll(recordKeys, (recordKey) => this.#admit(recordKey, () => read(recordKey)));
    return { fits: bytes <= maxReadBytes, waitedMs };
  }
}

type ComparisonOutcome = 'same' | 'different' | 'unknown';

/**
 * One round of comparing versions. It is added to a member's message once for each key, so the
 * calls for one member are consecutive and in key order.
 */
class Comparison extends OwnerQuery implements BatchedRequest {
  readonly values: (VisibleValue | undefined)[] = [];
  readonly #deps: DigestReadDeps;
  readonly #batcher: RequestBatcher;
  readonly #recordKeys: readonly RecordKey[];
  readonly #outcome = new Deferred<ComparisonOutcome>();
  /** The local versions. A non-owner has none, so that the owners respond with their records. */
  readonly #versions: Buffer[] = [];
  /** On a non-owner, the records in the first response. */
  readonly #records: Buffer[] = [];
  /** The index of the key whose request is written next, and of the key whose response comes next. */
  #requestAt = 0;
  #responseAt = 0;
  #agreeing = 0;

  constructor(
    deps: DigestReadDeps,
    batcher: RequestBatcher,
    recordKeys: readonly RecordKey[],
    needed: number,
  ) {
    super(deps, { owners: deps.ring.ownersOf(recordKeys[0]?.slot ?? 0), needed });
    this.#deps = deps;
    this.#batcher = batcher;
    this.#recordKeys = recordKeys;
  }

  start(): MaybePromise<ComparisonOutcome> {
    if (this.#deps.ring.countUp(this.owners) < this.needed) return 'unknown';
    this.askEnough();
    return this.#outcome.unwrapped;
  }

  protected ask(member: number): void {
    if (member !== this.#deps.ring.self)
      for (let at = 0; at < this.#recordKeys.length; at += 1)
        this.#batcher.add(member, this, at === 0 ? 0 : sameMessage);
    else if (this.#readLocally()) this.#onAgreed(member);
    else this.#finish('unknown');
  }

  protected countResponses(): number {
    return this.#agreeing;
  }

  protected onNoMemberLeft(): void {
    this.#finish('unknown');
  }

  #onAgreed(member: number): void {
    this.markAnswered(member);
    this.#agreeing += 1;
    if (this.hasQuorum()) this.#finish('same');
  }

  #finish(outcome: ComparisonOutcome): void {
    this.end();
    this.#outcome.resolve(outcome);
  }

  #readLocally(): boolean {
    const { mac, replica, ring } = this.#deps;
    for (const recordKey of this.#recordKeys) {
      const isOwner = ring.ownersOf(recordKey.slot).includes(ring.self);
      const row = isOwner ? replica.peek(recordKey) : undefined;
      if (row === undefined || this.#deps.unreplicated.proposalFor(recordKey)) return false;
      this.values.push(valueInRow(this.#deps, recordKey, row));
      this.#versions.push(stateDigest(replica.decodeRow(recordKey, row).state, mac));
    }
    return true;
  }

  writeTo(body: ByteWriter): void {
    const at = this.#requestAt;
    this.#requestAt = (at + 1) % this.#recordKeys.length;
    writeComparison(
      body,
      this.layout,
      this.#recordKeys[at] as RecordKey,
      this.#versions[at] ?? emptyBytes,
    );
  }

  onResponse({ member }: BatchTarget, code: number, extra: ByteReader): void {
    const at = this.#responseAt;
    this.#responseAt = (at + 1) % this.#recordKeys.length;
    if (code === compareStatus.different) {
      if (!this.#acceptRecord(at, extra.bytes(extra.varint()))) this.#finish('different');
    } else if (code !== compareStatus.same) this.#finish('unknown');
    if (this.#responseAt === 0 && !this.isEnded()) this.#onAgreed(member);
  }

  override onSlow(target: BatchTarget): void {
    this.startDeadline(target.atMs);
    super.onSlow(target);
  }

  /** Called once for each key. A truncated response has left the position among the keys unknown. */
  onFailure({ member, atMs }: BatchTarget): void {
    this.startDeadline(atMs);
    if (this.#responseAt === 0) this.failOver(member);
    else this.#finish('unknown');
  }

  /** Returns false if another owner has a different version. */
  #acceptRecord(at: number, bytes: Buffer): boolean {
    if (this.#versions.length > 0 || !this.#outcome.pending) return false;
    const earlier = this.#records[at];
    if (earlier !== undefined) return sameBytes(earlier, bytes);
    this.#records[at] = bytes;
    const flushTimestamp = this.#deps.replica.flushed.of(this.#recordKeys[at]?.db ?? 0);
    const record = withoutFlushed(decodeRecord(bytes), flushTimestamp);
    this.values[at] = valueInRecord(this.#deps, record);
    return true;
  }
}
