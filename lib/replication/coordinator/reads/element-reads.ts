/**
 * Brings the coordinator's replica of a collection up to date with a read quorum. Usually the other
 * owners respond that nothing has changed (storage/replica/collections/element-news.ts). Otherwise,
 * for example after a change of coordinator, they send their elements, which are merged locally.
 * Slot hashes are compared before a large collection is transferred in full.
 */
import { pooledCopy } from '../../../base/bytes.ts';
import { NotCoordinator, StoreError } from '../../../base/errors.ts';
import type { Hash64 } from '../../../base/keyed-hash.ts';
import {
  andThen,
  Deferred,
  type MaybePromise,
  noop,
  runWithCallbacks,
} from '../../../base/later.ts';
import { LinkedMap } from '../../../base/linked-map.ts';
import { sleepFor } from '../../../base/runtime/ports.ts';
import type { Record } from '../../../model/causal/record.ts';
import { decodeRecord, decodeVersionVector } from '../../../model/causal/record-codec.ts';
import { withoutFlushed } from '../../../model/causal/visible.ts';
import type { Store } from '../../../storage/engine/store.ts';
import { parseRecordKey, type RecordKey } from '../../../storage/records/place.ts';
import { encodedRecordInRow } from '../../../storage/records/stored-record.ts';
import { largeCollectionSize } from '../../../storage/replica/collections/found-keys.ts';
import type { Damage } from '../common/damage.ts';
import { timeoutFor } from '../common/deadlines.ts';
import type { SlotHashes } from '../common/parts.ts';
import { peerKinds } from '../common/peer-kinds.ts';
import { tooFew } from '../common/unanswered.ts';
import {
  decodeElementsPage,
  type ElementsPage,
  encodeElementsRequest,
  fromTheFirst,
} from './element-messages.ts';
import { QuorumRead, type ReadParts, soundCopiesNeeded } from './quorum-read.ts';
import { unlikeElements } from './unlike-elements.ts';

interface ElementParts extends ReadParts {
  readonly damage: Damage;
  readonly store: Store;
  readonly trees: SlotHashes;
}
type Elements = ElementsPage['elements'];

/** Number of slot hash comparisons, and the delay between them, before a full transfer. */
const looksMax = 3;
const lookAgainMs = 50;
/** Maximum number of cached sync ids. A collection whose id was evicted needs a full sync. */
const knownMax = 100_000;

export class ElementReads {
  readonly #parts: ElementParts;
  /** The last sync id received, keyed by member, local epoch, layout and key. */
  readonly #known = new LinkedMap<string, number>();
  /** Initial syncs in flight, keyed like `#syncIds`. */
  readonly #readings = new Map<string, Promise<boolean>>();
  /**
   * Ids of keys whose metadata record has not been read since a peer reported changes. Peers report
   * each change only once.
   */
  readonly #unread = new Set<string>();
  /** Ids of collections being synchronized because a plain write is about to replace them. */
  readonly #ending = new Set<string>();

  constructor(parts: ElementParts) {
    this.#parts = parts;
  }

  /**
   * Resolves once this node has every element held by `r` owners, and rejects if too few respond.
   * This node counts as one of them only if it owns the key in the read layout. The result is true
   * if the queried owners have no changes to the metadata record either.
   *
   * For `source`, see `DigestReads`. `minR` owners suffice if the others are not coordinating yet:
   * they are still loading their collections, so querying a large one would take seconds
   * (`catch-up.ts`).
   */
  confirm(
    head: RecordKey,
    r: number,
    source: number = this.#parts.ring.self,
    least: number = r,
  ): MaybePromise<boolean> {
    const { ring, hedge, replica, damage } = this.#parts;
    if (ring.isDown(source)) return this.confirm(head, r, ring.self, least);
    const owners = ring.ownersOf(head.slot);
    // A replica with corrupt rows does not count toward R if the other owners can form a quorum.
    const isHoled = damage.isPossible && this.#hasHoles(head) && least < owners.length;
    const own = owners.includes(ring.self) && !isHoled ? 1 : 0;
    const isLarge = replica.elements.collections.countOf(head) >= largeCollectionSize;
    const ready = owners.filter((owner) => !isLarge || ring.isCoordinating(owner));
    const wanted = Math.max(least, Math.min(r, ready.length - (isHoled ? 1 : 0)));
    const isDoubtful = damage.isPossible && owners.length > 1;
    const needed = Math.max(wanted - own, source === ring.self && !isDoubtful ? 0 : 1);
    if (needed <= 0) return true;
    const done = new Deferred<boolean>();
    let isSame = true;
    const asked = [ring.self];
    let answered = 0;
    let open = 0;
    let isSourceOpen = source !== ring.self;
    const askNext = (): void => {
      const member = asked.includes(source)
        ? (ring.nearest(ready, asked) ?? ring.nearest(ring.ownersOf(head.slot), asked))
        : source;
      if (member === undefined) {
        if (open === 0) done.reject(tooFew(Math.max(r, needed + own), answered + own));
        return;
      }
      asked.push(member);
      open += 1;
      const patience = hedge.add({ waited: () => done.pending && askNext() });
      const close = (isAnswer: boolean): void => {
        patience.cancel();
        open -= 1;
        if (member === source) isSourceOpen = false;
        if (answered >= needed && !isSourceOpen) done.resolve(isSame && !this.#unread.has(head.id));
        // The last response may still leave the quorum short, if another owner failed earlier.
        else if (!isAnswer || open === 0) askNext();
      };
      runWithCallbacks(
        () => this.#takeFrom(member, head),
        (hadNews) => {
          answered += 1;
          isSame &&= !hadNews;
          close(true);
        },
        (error) => {
          // This node cannot store the elements, so another owner has to coordinate.
          if (error instanceof StoreError) done.reject(new NotCoordinator());
          else close(false);
        },
      );
    };
    for (let count = 0; count < needed; count += 1) askNext();
    return done;
  }

  /**
   * Like `confirm`, for a write that replaces the collection. That write must supersede as many
   * elements as possible, so fetched elements also overwrite corrupt rows.
   */
  async confirmToEnd(head: RecordKey, r: number, least: number): Promise<void> {
    this.#ending.add(head.id);
    try {
      await this.confirm(head, r, this.#parts.ring.self, least);
    } finally {
      this.#ending.delete(head.id);
    }
  }

  /** Records that the key's metadata record has been read from a quorum and merged locally. */
  hasRead({ id }: RecordKey): void {
    this.#unread.delete(id);
  }

  /**
   * Fetches changes from `member` and returns false if there were none. The first caller performs a
   * full sync, and concurrent callers wait for it.
   */
  #takeFrom(member: number, head: RecordKey): MaybePromise<boolean> {
    const { ring, replica } = this.#parts;
    // A new owner may have dropped the rows that it had when it last owned the key.
    const layout = ring.coordinatorsOf(head.slot).includes(ring.self) ? 0 : ring.version;
    // The epoch is included because, after a failed commit, this node may lack writes that it sent
    // to the member.
    const name = `${member} ${replica.actors.epoch} ${layout} ${head.id}`;
    const underWay = this.#readings.size === 0 ? undefined : this.#readings.get(name);
    return andThen(underWay, () => {
      const known = this.#known.get(name);
      if (known === undefined) return this.#readFirst(member, head, name);
      return this.#readNews(member, head, name, known);
    });
  }

  async #readFirst(member: number, head: RecordKey, name: string): Promise<boolean> {
    const reading = this.#readAll(member, head, name);
    this.#readings.set(name, reading);
    try {
      return await reading;
    } finally {
      if (this.#readings.get(name) === reading) this.#readings.delete(name);
    }
  }

  #readNews(member: number, head: RecordKey, name: string, known: number): MaybePromise<boolean> {
    return this.#ask(member, head, known, fromTheFirst).then(({ number, hasMore, elements }) => {
      if (number === 0) return false;
      // There are too many changes for a delta. Compare hashes first, since this node may have them
      // already.
      if (hasMore) return this.#readAll(member, head, name);
      return this.#merge(this.#parts.ring.idOf(member), head, elements).then(() => {
        this.#remember(name, head, number);
        return true;
      });
    });
  }

  async #readAll(member: number, head: RecordKey, name: string): Promise<boolean> {
    const from = this.#parts.ring.idOf(member);
    let page = await this.#compare(member, head);
    const { number } = page;
    for (;;) {
      const last = page.hasMore ? page.elements.at(-1) : undefined;
      const [next] = await Promise.all([
        last && this.#ask(member, head, number, Buffer.from(last.element)),
        this.#mergeUnlike(from, head, page.elements),
      ]);
      if (next === undefined) break;
      // Older releases restart the sync whenever the collection changes.
      if (next.number !== number) return this.#readAll(member, head, name);
      page = next;
    }
    this.#remember(name, head, number);
    return true;
  }

  /**
   * Returns the first page of the member's elements, or an empty page if the slot hashes match. A
   * write in flight makes them differ briefly, so the comparison is retried before a large
   * collection is transferred.
   */
  async #compare(member: number, head: RecordKey): Promise<ElementsPage> {
    const { ring, system, trees } = this.#parts;
    for (let left = looksMax; ; left -= 1) {
      // The in-memory hashes do not reflect rows that were corrupted on disk.
      const mayCompare = ring.allSupport('same-slot') && !this.#hasHoles(head);
      const isStored = mayCompare && (await this.#isStored(head));
      const slotHash = isStored && trees.complete ? trees.slot(head.slot) : undefined;
      const page = await this.#ask(member, head, 0, fromTheFirst, slotHash);
      if (!page.hasMore || left === 1) return page;
      await sleepFor(system.timers, lookAgainMs);
    }
  }

  #hasHoles(head: RecordKey): boolean {
    return this.#parts.replica.elements.collections.corruptRowsOf(head).length > 0;
  }

  #remember(name: string, { id }: RecordKey, number: number): void {
    if (this.#unread.size >= knownMax) {
      this.#known.clear();
      this.#unread.clear();
    }
    this.#unread.add(id);
    this.#known.set(name, number);
    const { size, oldest } = this.#known;
    if (size > knownMax && oldest !== undefined) this.#known.delete(oldest.key);
  }

  /**
   * Requests one page. If `slotHash` matches, the member returns an empty page without reading any
   * rows.
   */
  #ask(
    member: number,
    head: RecordKey,
    known: number,
    behind: Buffer,
    slotHash?: Hash64,
  ): Deferred<ElementsPage> {
    const { ring, transport, replica } = this.#parts;
    const ready = ring.allSupport('same-slot')
      ? replica.elements.collections.countOf(head)
      : undefined;
    const body = encodeElementsRequest({ known, head, behind, ready, slotHash });
    return transport
      .call(ring.idOf(member), peerKinds.elements, body, timeoutFor(this.#parts, 0))
      .then((answer) => decodeElementsPage(pooledCopy(answer)));
  }

  /** Waits for local writes to the elements to commit. Returns false if the commit failed. */
  #isStored(head: RecordKey): Promise<boolean> {
    const committed = Promise.resolve(this.#parts.replica.staging.elementsCommitted(head));
    return committed.then(
      () => true,
      () => false,
    );
  }

  /**
   * Merges the elements that differ locally. `elements` is one page of a full sync, in storage
   * order.
   */
  async #mergeUnlike(from: string, head: RecordKey, elements: Elements): Promise<void> {
    const { replica, store } = this.#parts;
    const hasHoles = this.#hasHoles(head);
    // After a delete, the member may still have millions of superseded rows.
    const unknown = elements.filter(({ element, record }) => {
      const place = placeOfElementKey(head, element);
      if (hasHoles) replica.rows.uncache(place);
      const isDead = replica.elements.isCovered(place, decodeVersionVector(record, 0));
      return !isDead && !this.#holds(place, record);
    });
    await this.#merge(from, head, await unlikeElements(store, head, unknown));
  }

  /**
   * Merges elements received from `from`. They are tracked as changes for every peer except that
   * one.
   */
  async #merge(from: string, head: RecordKey, elements: Elements): Promise<void> {
    const { replica } = this.#parts;
    const flushStamp = replica.flushed.of(head.db);
    const incoming: { readonly place: RecordKey; readonly record: Record }[] = [];
    for (const { element, record } of elements) {
      const place = placeOfElementKey(head, element);
      // Usually both hold the same, and there is nothing to merge.
      if (this.#holds(place, record)) continue;
      const sent = decodeRecord(record);
      incoming.push({ place, record: withoutFlushed(sent, flushStamp) });
    }
    if (incoming.length === 0) return;
    try {
      await replica.staging.merge(incoming, noop, from);
    } catch (error) {
      if (!(error instanceof StoreError && error.code === 'corrupt')) throw error;
      const isEnding = this.#ending.has(head.id);
      await Promise.all(
        incoming.map(({ place, record }) =>
          isEnding ? replica.merge(place, record) : this.#mergeOne(place, record),
        ),
      );
    }
  }

  /**
   * Merges one element. A corrupt local row is first repaired from a quorum, since a single member
   * may have missed the write that it held.
   */
  async #mergeOne(place: RecordKey, record: Record): Promise<void> {
    const { replica } = this.#parts;
    try {
      await replica.readRecord(place);
    } catch (error) {
      if (!(error instanceof StoreError && error.code === 'corrupt')) throw error;
      const needed = Math.max(1, soundCopiesNeeded(this.#parts, place.db));
      await replica.merge(place, await new QuorumRead(this.#parts, place, needed).start());
    }
    await replica.merge(place, record);
  }

  /** True if the cache shows that exactly this record is committed locally. */
  #holds(place: RecordKey, record: Buffer): boolean {
    const row = this.#parts.replica.peek(place);
    return row !== undefined && row.length > 0 && encodedRecordInRow(row).equals(record);
  }
}

function placeOfElementKey(head: RecordKey, element: Buffer): RecordKey {
  return parseRecordKey(Buffer.concat([head.storageKey, element]));
}
