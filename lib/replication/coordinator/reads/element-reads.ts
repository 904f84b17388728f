/**
 * Makes sure that this node, which decides on a collection, knows all that a quorum holds of its
 * elements. Usually the others answer that nothing is new (storage/replica/collections/element-news.ts);
 * after a change of the first owner, or of anything else, they send what they hold, which is merged
 * here. Before all of a large collection is sent, the hashes of its slot are compared.
 */
import { copied } from '../../../base/bytes.ts';
import { NotCoordinator, StoreError } from '../../../base/errors.ts';
import type { Hash64 } from '../../../base/keyed-hash.ts';
import { after, Deferred, type Later, nothing, outcomeOf } from '../../../base/later.ts';
import { LinkedMap } from '../../../base/linked-map.ts';
import { pause } from '../../../base/runtime/ports.ts';
import type { Record } from '../../../model/causal/record.ts';
import { decodeRecord, decodeVersionVector } from '../../../model/causal/record-codec.ts';
import { withoutFlushed } from '../../../model/causal/visible.ts';
import type { Store } from '../../../storage/engine/store.ts';
import { type Place, placeOfStorageKey } from '../../../storage/records/place.ts';
import { recordIn } from '../../../storage/records/stored-record.ts';
import { largeMin } from '../../../storage/replica/collections/found-keys.ts';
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

/** How often two owners are compared, and after which time, until everything is read. */
const looksMax = 3;
const lookAgainMs = 50;
/** Numbers that are remembered; of others everything is asked for again. */
const knownMax = 100_000;

export class ElementReads {
  readonly #parts: ElementParts;
  /** The numbers of other members, by member, own epoch, layout and key. */
  readonly #known = new LinkedMap<string, number>();
  /** First readings that are under way, by the same. */
  readonly #readings = new Map<string, Promise<boolean>>();
  /** Ids of keys whose own records are unread since there was news, which is told only once. */
  readonly #unread = new Set<string>();
  /** Ids of keys whose elements are asked for because a plain write is about to end them. */
  readonly #ending = new Set<string>();

  constructor(parts: ElementParts) {
    this.#parts = parts;
  }

  /**
   * Settles once `r` owners hold nothing of the elements that this node does not; or fails. It is
   * one of them only if it owns the key in the layout that is read from. True: nor of the key
   * itself, as far as they were asked. `source`: see `DigestReads`.
   * `least`: so many are enough if others do not coordinate yet. Those read the collection
   * themselves, so that asking for a large one would take seconds (`catch-up.ts`).
   */
  confirm(
    head: Place,
    r: number,
    source: number = this.#parts.ring.self,
    least: number = r,
  ): Later<boolean> {
    const { ring, hedge, replica, damage } = this.#parts;
    if (ring.isDown(source)) return this.confirm(head, r, ring.self, least);
    const owners = ring.ownersOf(head.slot);
    // A copy with holes is none of a quorum, if there are enough others to make one.
    const isHoled = damage.isPossible && this.#hasHoles(head) && least < owners.length;
    const own = owners.includes(ring.self) && !isHoled ? 1 : 0;
    const isLarge = replica.elements.collections.countOf(head) >= largeMin;
    const ready = owners.filter((owner) => !isLarge || ring.acts(owner));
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
        if (open === 0) done.fail(tooFew(Math.max(r, needed + own), answered + own));
        return;
      }
      asked.push(member);
      open += 1;
      const patience = hedge.add({ waited: () => done.pending && askNext() });
      const close = (isAnswer: boolean): void => {
        patience.cancel();
        open -= 1;
        if (member === source) isSourceOpen = false;
        if (answered >= needed && !isSourceOpen) done.settle(isSame && !this.#unread.has(head.id));
        // The last answer may be one too few, if another owner has failed before it.
        else if (!isAnswer || open === 0) askNext();
      };
      outcomeOf(
        () => this.#takeFrom(member, head),
        (hadNews) => {
          answered += 1;
          isSame &&= !hadNews;
          close(true);
        },
        (error) => {
          // This node cannot keep what others hold, so another owner has to decide.
          if (error instanceof StoreError) done.fail(new NotCoordinator());
          else close(false);
        },
      );
    };
    for (let count = 0; count < needed; count += 1) askNext();
    return done;
  }

  /** As `confirm`, for a plain write: it must see what it can, in place of corrupt rows too. */
  async confirmToEnd(head: Place, r: number, least: number): Promise<void> {
    this.#ending.add(head.id);
    try {
      await this.confirm(head, r, this.#parts.ring.self, least);
    } finally {
      this.#ending.delete(head.id);
    }
  }

  /** This node has taken over what a quorum holds of the key itself. */
  hasRead({ id }: Place): void {
    this.#unread.delete(id);
  }

  /** False: it had nothing new. The first that asks reads everything, and others wait for that. */
  #takeFrom(member: number, head: Place): Later<boolean> {
    const { ring, replica } = this.#parts;
    // A new owner may have given up the rows that it had when it owned the key before.
    const layout = ring.coordinatorsOf(head.slot).includes(ring.self) ? 0 : ring.version;
    // After a failed commit this node may lack what it has told the member itself.
    const name = `${member} ${replica.actors.epoch} ${layout} ${head.id}`;
    const underWay = this.#readings.size === 0 ? undefined : this.#readings.get(name);
    return after(underWay, () => {
      const known = this.#known.get(name);
      if (known === undefined) return this.#readFirst(member, head, name);
      return this.#readNews(member, head, name, known);
    });
  }

  async #readFirst(member: number, head: Place, name: string): Promise<boolean> {
    const reading = this.#readAll(member, head, name);
    this.#readings.set(name, reading);
    try {
      return await reading;
    } finally {
      if (this.#readings.get(name) === reading) this.#readings.delete(name);
    }
  }

  #readNews(member: number, head: Place, name: string, known: number): Later<boolean> {
    return this.#ask(member, head, known, fromTheFirst).then(({ number, hasMore, elements }) => {
      if (number === 0) return false;
      // So much is new that everything is sent, but this node may have heard of it in another way.
      if (hasMore) return this.#readAll(member, head, name);
      return this.#merge(this.#parts.ring.idOf(member), head, elements).then(() => {
        this.#remember(name, head, number);
        return true;
      });
    });
  }

  async #readAll(member: number, head: Place, name: string): Promise<boolean> {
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
      // One of an earlier version begins anew whenever something changes.
      if (next.number !== number) return this.#readAll(member, head, name);
      page = next;
    }
    this.#remember(name, head, number);
    return true;
  }

  /**
   * The first page of all that the member holds, or an empty one if both hold the same. A write
   * that has not reached both yet makes them differ for a moment, which is worth waiting for before
   * a large collection is read.
   */
  async #compare(member: number, head: Place): Promise<ElementsPage> {
    const { ring, system, trees } = this.#parts;
    for (let left = looksMax; ; left -= 1) {
      // The hashes in memory know nothing of rows that have gone bad on the disk.
      const mayCompare = ring.allCan('same-slot') && !this.#hasHoles(head);
      const isStored = mayCompare && (await this.#isStored(head));
      const slotHash = isStored && trees.complete ? trees.slot(head.slot) : undefined;
      const page = await this.#ask(member, head, 0, fromTheFirst, slotHash);
      if (!page.hasMore || left === 1) return page;
      await pause(system.timers, lookAgainMs);
    }
  }

  #hasHoles(head: Place): boolean {
    return this.#parts.replica.elements.collections.holesOf(head).length > 0;
  }

  #remember(name: string, { id }: Place, number: number): void {
    if (this.#unread.size >= knownMax) {
      this.#known.clear();
      this.#unread.clear();
    }
    this.#unread.add(id);
    this.#known.set(name, number);
    const { size, oldest } = this.#known;
    if (size > knownMax && oldest !== undefined) this.#known.delete(oldest.key);
  }

  /** With a `slotHash` the answer may be that both hold the same, for which nothing is read. */
  #ask(
    member: number,
    head: Place,
    known: number,
    behind: Buffer,
    slotHash?: Hash64,
  ): Deferred<ElementsPage> {
    const { ring, transport, replica } = this.#parts;
    const ready = ring.allCan('same-slot') ? replica.elements.collections.countOf(head) : undefined;
    const body = encodeElementsRequest({ known, head, behind, ready, slotHash });
    return transport
      .call(ring.idOf(member), peerKinds.elements, body, timeoutFor(this.#parts, 0))
      .then((answer) => decodeElementsPage(copied(answer)));
  }

  /** Whether what this node has decided on the elements is in its storage; false: it has failed. */
  #isStored(head: Place): Promise<boolean> {
    const committed = Promise.resolve(this.#parts.replica.drafts.elementsCommitted(head));
    return committed.then(
      () => true,
      () => false,
    );
  }

  /** `elements`: a page of all, in their order. */
  async #mergeUnlike(from: string, head: Place, elements: Elements): Promise<void> {
    const { replica, store } = this.#parts;
    const hasHoles = this.#hasHoles(head);
    // After a delete the member may still have a million rows that count for nothing.
    const unknown = elements.filter(({ element, record }) => {
      const place = placeOfElementKey(head, element);
      if (hasHoles) replica.rows.uncache(place);
      const isDead = replica.elements.isCovered(place, decodeVersionVector(record, 0));
      return !isDead && !this.#holds(place, record);
    });
    await this.#merge(from, head, await unlikeElements(store, head, unknown));
  }

  /** What a member holds is news to all others, but not to this node. */
  async #merge(from: string, head: Place, elements: Elements): Promise<void> {
    const { replica } = this.#parts;
    const flushStamp = replica.flushed.of(head.db);
    const incoming: { readonly place: Place; readonly record: Record }[] = [];
    for (const { element, record } of elements) {
      const place = placeOfElementKey(head, element);
      // Usually both hold the same, and there is nothing to merge.
      if (this.#holds(place, record)) continue;
      const sent = decodeRecord(record);
      incoming.push({ place, record: withoutFlushed(sent, flushStamp) });
    }
    if (incoming.length === 0) return;
    try {
      await replica.drafts.absorb(incoming, nothing, from);
    } catch (error) {
      if (!(error instanceof StoreError && error.code === 'corrupt')) throw error;
      const isEnding = this.#ending.has(head.id);
      await Promise.all(
        incoming.map(({ place, record }) =>
          isEnding ? replica.absorb(place, record) : this.#mergeOne(place, record),
        ),
      );
    }
  }

  /** One member may have missed what a corrupt row held, so its repair takes a quorum. */
  async #mergeOne(place: Place, record: Record): Promise<void> {
    const { replica } = this.#parts;
    try {
      await replica.readRecord(place);
    } catch (error) {
      if (!(error instanceof StoreError && error.code === 'corrupt')) throw error;
      const needed = Math.max(1, soundCopiesNeeded(this.#parts, place.db));
      await replica.absorb(place, await new QuorumRead(this.#parts, place, needed).start());
    }
    await replica.absorb(place, record);
  }

  /** Whether this very record is committed here, as far as that is in memory. */
  #holds(place: Place, record: Buffer): boolean {
    const row = this.#parts.replica.glance(place);
    return row !== undefined && row.length > 0 && recordIn(row).equals(record);
  }
}

function placeOfElementKey(head: Place, element: Buffer): Place {
  return placeOfStorageKey(Buffer.concat([head.storageKey, element]));
}
