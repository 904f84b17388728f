/**
 * Collects the elements of a collection that a transaction is creating, so that they need no records of
 * their own (storage/records/packed-elements.ts). They exist only in the cached collection until the
 * draft is sealed: when the transaction ends, or before it opens an element's record.
 */

import type { Record } from '../../model/causal/record.ts';
import { coversDot, type Dot } from '../../model/causal/version-vector.ts';
import { encodeCollectionMeta } from '../../storage/records/base-snapshots.ts';
import { createPack, maxPackedBytes, maxPackedElements } from '../../storage/records/packs.ts';
import type { StagedRecord } from '../../storage/replica/staged-record.ts';

/** Replaces a key's staged record by one with the same dots. `undo` reverts the side effects. */
export type AmendRecord = (meta: StagedRecord, record: Record, undo: () => void) => void;

export class PackDraft {
  readonly #meta: StagedRecord;
  readonly #kind: number;
  readonly #amend: AmendRecord;
  /** The dot of the latest element. */
  #dot: Dot | undefined;
  #isSealed = false;

  /** `meta` must be a generation that this transaction has just started. */
  constructor(meta: StagedRecord, kind: number, amend: AmendRecord) {
    this.#meta = meta;
    this.#kind = kind;
    this.#amend = amend;
  }

  /**
   * True if the key's version vector covers all earlier element writes. Covering the pack's dot then
   * supersedes nothing but the pack, and no old record can affect its elements.
   */
  static isPossible({ collection, vv }: StagedRecord): boolean {
    const { corruptRows, seen, size } = collection;
    return size + corruptRows.length === 0 && seen.every((dot) => coversDot(vv, dot));
  }

  hasRoomFor(name: string, value: string): boolean {
    if (!this.#isOpen()) return false;
    const elements = this.#meta.collection.of(this.#kind);
    const bytes = name.length + value.length;
    const fits = elements.size < maxPackedElements && elements.textBytes + bytes <= maxPackedBytes;
    return fits && elements.staysSmallWith(bytes);
  }

  /** Returns the previous value. */
  set(name: string, value: string): string | undefined {
    const meta = this.#meta;
    const { collection } = meta;
    const elements = collection.of(this.#kind);
    const { seen } = collection;
    const previousDot = this.#dot;
    this.#dot = meta.issueElementDot();
    collection.markSeen([this.#dot]);
    const before = elements.set(name, value);
    this.#amend(meta, meta.record, () => {
      this.#dot = previousDot;
      collection.seen = seen;
      elements.restore(name, before);
    });
    return before;
  }

  /** Adds the pack to the metadata, whose dot no other node has seen yet. */
  seal(): void {
    const meta = this.#meta;
    const dot = this.#dot;
    if (!this.#isOpen()) return;
    const { collection, record } = meta;
    const { packs } = collection;
    this.#isSealed = true;
    const undo = (): void => {
      this.#isSealed = false;
      collection.packs = packs;
    };
    if (dot === undefined) {
      this.#amend(meta, record, undo);
      return;
    }
    collection.packs = [createPack(dot, this.#kind, collection.of(this.#kind))];
    const bytes = encodeCollectionMeta(this.#kind, [], collection.packs);
    const siblings = record.siblings.map(({ dot: own, order, kind, expireAtMs }) => ({
      dot: own,
      order,
      kind,
      expireAtMs,
      bytes,
    }));
    this.#amend(meta, { vv: record.vv, siblings }, undo);
  }

  /** False once the draft is sealed, or the transaction has deleted the key. */
  #isOpen(): boolean {
    return !this.#isSealed && (this.#dot === undefined || !coversDot(this.#meta.vv, this.#dot));
  }
}
