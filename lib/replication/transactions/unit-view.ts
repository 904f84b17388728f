/**
 * A transaction's view of the data: the stored records, overlaid with its own changes. It
 * implements `Coordinator` synchronously, so command handlers run on it unchanged.
 *
 * A key that is not in memory is added to `missing`, and the run becomes speculative. It continues
 * with a guessed value to discover which other keys it needs, so a script with a hundred keys runs
 * twice rather than a hundred times.
 */
import { maxBorrowedBytes, pooledCopy, sameBytes } from '../../base/bytes.ts';
import type { MaybePromise } from '../../base/later.ts';
import { mapDefined } from '../../base/lists.ts';
import { plainSibling, type Record, siblingKind } from '../../model/causal/record.ts';
import type { Timestamp } from '../../model/causal/stamp-clock.ts';
import type { VersionVector } from '../../model/causal/version-vector.ts';
import { visibleSibling } from '../../model/causal/visible.ts';
import type { Update, VisibleValue } from '../../model/strings/update.ts';
import {
  type Element,
  type ElementKind,
  elementKindOf,
} from '../../storage/engine/element-keys.ts';
import { chunkRecordKey, type RecordKey } from '../../storage/records/place.ts';
import type { OpenStagedRecord, StagedRecord } from '../../storage/replica/draft.ts';
import type { MutationResult } from '../../storage/replica/replica.ts';
import type {
  Coordinator,
  DatabaseCounts,
  Explanation,
  KeysCoordinator,
  Page,
  PlainReadOptions,
  PutRequest,
  ReadOptions,
  UpdateResult,
  WriteOptions,
} from '../coordinator/common/coordinator.ts';
import { decidePut, decideUpdate } from '../coordinator/common/update-core.ts';
import { DatabaseView } from './database-view.ts';
import type { Owners } from './emptied-keys.ts';
import type { Ground } from './ground.ts';
import { KeyElements, type Taken, type UnitChanges } from './key-elements.ts';
import { PatchedValues, patchOf } from './patched-values.ts';
import { remedyFor, unseenCollection } from './reconciling.ts';
import { type Crates, keyText, notHere, type Unit } from './unit.ts';
import { WrittenBytes } from './written-bytes.ts';

/** A speculative run may miss this many keys, or as many as it is known to need if that is more. */
const guessesMin = 10_000;

interface Change {
  readonly draft: StagedRecord;
  /** The record before this change; undefined for the stored one. */
  readonly before: Record | undefined;
  readonly record: Record;
  /** Reverts the side effects of the change. */
  readonly undo: (() => void) | undefined;
  /** The pop to which this change belongs, if any. */
  readonly taken: Taken | undefined;
}

/** Returns the staged record if this is the last change to it. */
function draftIfLast({ draft, before, record }: Change): StagedRecord | undefined {
  return draft.record === record && before !== record ? draft : undefined;
}

/** Up to this many keys are searched linearly. More are indexed in a Map. */
const fewKeys = 4;
/** Copying a shorter value again is cheaper than remembering its copy. */
const sharedCopyBytesMin = 1024;
const noFlushes: ReadonlyMap<number, Timestamp> = new Map();
const noDrafts: readonly StagedRecord[] = [];
const noneTaken: readonly Taken[] = [];

export class UnitView implements Coordinator, UnitChanges {
  /** Keys that must be loaded before the transaction can run. */
  readonly missing: RecordKey[] = [];
  /** The run was aborted because the summary of an evicted collection was not enough. */
  needsFullCollections = false;
  readonly written = new WrittenBytes();
  readonly #ground: Ground;
  readonly #openDraft: OpenStagedRecord;
  readonly #unit: Pick<Unit, 'once'>;
  /** Every key that the transaction has opened. */
  drafts: StagedRecord[];
  /**
   * An index of the opened keys, built only when there are many. Most transactions have one key.
   */
  #byText: Map<string, StagedRecord> | undefined;
  /** The most recently opened key, cached because consecutive commands often use the same key. */
  #last: StagedRecord | undefined;
  /** The elements that the transaction has opened. */
  #elements: StagedRecord[] = [];
  /** An index of `#elements`, built only when there are many. */
  #elementsById: Map<string, StagedRecord> | undefined;
  /** The flush timestamp of each database that the transaction has flushed. */
  flushes: ReadonlyMap<number, Timestamp> = noFlushes;
  #missingMax: number;
  /** The changes in order, so that those of a failed command can be undone. */
  #changes: Change[] = [];
  #taking: Taken | undefined;
  #patched: PatchedValues | undefined;
  /** The latest copy of each key's value, shared by repeated reads. */
  #copies: Map<StagedRecord, Buffer> | undefined;

  /** `drafts` are the keys that the transaction is already known to need. */
  constructor(
    ground: Ground,
    open: OpenStagedRecord,
    drafts: StagedRecord[],
    unit: Pick<Unit, 'once'>,
  ) {
    this.#ground = ground;
    this.#openDraft = open;
    this.drafts = drafts;
    this.#missingMax = Math.max(guessesMin, drafts.length);
    this.#unit = unit;
  }

  /** All opened keys and elements, which form the read set of a read-only transaction. */
  get allDrafts(): readonly StagedRecord[] {
    return this.#elements.length === 0 ? this.drafts : [...this.drafts, ...this.#elements];
  }

  /** The written records, ordered by their last write, which is also timestamp order. */
  get changed(): readonly StagedRecord[] {
    return this.#changes.length === 0 ? noDrafts : mapDefined(this.#changes, draftIfLast);
  }

  /** The popped elements. Empty if the transaction changed anything else. */
  get taken(): readonly Taken[] {
    const first = this.#changes[0]?.taken;
    if (first === undefined) return noneTaken;
    const all = [first];
    for (const { taken } of this.#changes) {
      if (taken === undefined) return noneTaken;
      if (taken !== all.at(-1)) all.push(taken);
    }
    return all;
  }

  get mark(): number {
    return this.#changes.length;
  }

  revert(mark: number): void {
    for (const { draft, before, undo } of this.#changes.splice(mark).reverse()) {
      draft.restore(before);
      undo?.();
    }
  }

  /** Opens a collection. Throws WRONGTYPE if the key holds another type. */
  elements(db: number, key: Buffer, kind: ElementKind): KeyElements {
    return new KeyElements({ db, key, draft: this.#open(db, key) }, kind, this);
  }

  store(db: number, key: Buffer, { fill, first, crates }: Crates): void {
    const head = this.#ground.locator.locate(db, key);
    for (const [at, crate] of crates.entries()) {
      const draft = this.openElement(chunkRecordKey(head, fill, first + at));
      this.change(draft, { vv: [fill], siblings: [plainSibling(fill, crate)] });
    }
  }

  need(db: number, keys: readonly Buffer[]): void {
    this.#missingMax += keys.length;
    for (const key of keys) this.#open(db, key);
    if (this.missing.length > 0) throw notHere;
  }

  anyElements(db: number, key: Buffer): KeyElements | undefined {
    const shown = visibleSibling(this.#open(db, key).record, this.#ground.nowMs);
    if (shown?.kind !== siblingKind.collection) return undefined;
    const kind = elementKindOf(shown.bytes[0]);
    return kind && this.elements(db, key, kind);
  }

  revive(db: number, key: Buffer): void {
    const draft = this.#open(db, key);
    const remedy = remedyFor(draft);
    if (remedy === 'delete') this.endKey(db, key);
    else if (typeof remedy === 'string') this.elements(db, key, remedy).revive();
    else if (remedy !== undefined) this.change(draft, remedy);
  }

  quorum(db: number): { readonly n: number; readonly r: number; readonly w: number } {
    return this.#ground.outside.quorum(db);
  }

  read(db: number, key: Buffer, options?: PlainReadOptions): VisibleValue | undefined {
    const draft = this.#open(db, key);
    const shown = visibleSibling(draft.record, this.#ground.nowMs);
    if (shown === undefined) return unseenCollection(draft);
    const { bytes, expireAtMs, kind } = shown;
    const isLasting = bytes.length > maxBorrowedBytes && this.#patched?.has(bytes) !== true;
    const mayShare = options?.borrows === true || isLasting;
    return { bytes: mayShare ? bytes : this.#copyOf(draft, bytes), expireAtMs, kind };
  }

  #copyOf(draft: StagedRecord, bytes: Buffer): Buffer {
    if (bytes.length < sharedCopyBytesMin) return pooledCopy(bytes);
    this.#copies ??= new Map();
    const known = this.#copies.get(draft);
    if (known?.equals(bytes) === true) return known;
    const copy = pooledCopy(bytes);
    this.#copies.set(draft, copy);
    return copy;
  }

  readRecord(db: number, key: Buffer, _options?: ReadOptions): Record {
    const { vv, siblings } = this.#open(db, key).record;
    return { vv, siblings: siblings.map((one) => ({ ...one, bytes: pooledCopy(one.bytes) })) };
  }

  update(db: number, key: Buffer, update: Update, options?: WriteOptions): UpdateResult {
    if (unseenCollection(this.#open(db, key)) !== undefined) this.revive(db, key);
    const draft = this.#open(db, key);
    const { limits } = this.#ground;
    const patch = patchOf(update, draft, limits);
    if (patch === undefined) {
      const context = options?.context && this.#contextOf(draft, options.context);
      const result = this.#follow(draft, decideUpdate(draft, update, limits, context));
      const { before } = result;
      if (before === undefined || this.#patched?.has(before.bytes) !== true) return result;
      return { ...result, before: { ...before, bytes: pooledCopy(before.bytes) } };
    }
    this.#patched ??= new PatchedValues();
    const { value, undo } = this.#patched.patch(patch);
    const set = { kind: 'set', bytes: value, expireAtMs: 'keep' } as const;
    return this.#follow(draft, decideUpdate(draft, set, limits, undefined), undo);
  }

  put(db: number, key: Buffer, request: PutRequest): VersionVector {
    const draft = this.#open(db, key);
    const context = this.#contextOf(draft, request.context);
    const decision = decidePut(draft, { ...request, context }, this.#ground.limits.siblingLimit);
    // W nodes must hold what the client has seen, even if this changes nothing.
    const isKept = decision.record === undefined && draft.vv.length > 0;
    return this.#follow(draft, isKept ? { ...decision, record: draft.record } : decision).vv;
  }

  #contextOf({ recordKey: place }: StagedRecord, seen: VersionVector): VersionVector {
    return this.#ground.withoutForgotten?.(place, seen) ?? seen;
  }

  exclusive<T>(
    _db: number,
    _keys: readonly Buffer[],
    body: (inside: Coordinator) => MaybePromise<T>,
  ): MaybePromise<T> {
    return body(this);
  }

  scan(db: number, cursor: bigint, count: number): MaybePromise<Page> {
    return this.#database(db).scan(cursor, count);
  }

  randomKey(db: number): MaybePromise<Buffer | undefined> {
    return this.#database(db).randomKey();
  }

  counts(db: number): MaybePromise<DatabaseCounts> {
    return this.#database(db).counts();
  }

  #database(db: number): DatabaseView {
    const { outside, nowMs } = this.#ground;
    const changed = this.drafts.filter(
      ({ recordKey: place, isChanged }) => place.db === db && isChanged,
    );
    return new DatabaseView(outside, db, { changed, isFlushed: this.flushes.has(db), nowMs });
  }

  /** Also discards the transaction's earlier writes to these databases. */
  flush(dbs: readonly number[]): void {
    const stamp = this.#ground.drawStamp(this.#unit, dbs, this.drafts);
    this.flushes = new Map([...this.flushes, ...dbs.map((db) => [db, stamp] as const)]);
    this.drafts = this.drafts.filter(({ recordKey: place }) => !dbs.includes(place.db));
    this.#byText = undefined;
    this.#last = undefined;
    this.#elements = this.#elements.filter(({ recordKey: place }) => !dbs.includes(place.db));
    this.#elementsById = undefined;
    const isDropped = ({ draft }: Change): boolean => dbs.includes(draft.recordKey.db);
    // Undo in-memory changes, because collections are shared and the transaction may be rerun.
    for (const { undo } of this.#changes.filter(isDropped).reverse()) undo?.();
    this.#changes = this.#changes.filter((change) => !isDropped(change));
  }

  coordinatorOf(): KeysCoordinator {
    return 'here';
  }

  holders(db: number, key: Buffer, w: number): MaybePromise<number> {
    return this.#ground.outside.holders(db, key, w);
  }

  holdersOfSlots(slots: readonly number[], w: number): MaybePromise<readonly number[]> {
    return this.#ground.outside.holdersOfSlots(slots, w);
  }

  owners(db: number, key: Buffer): readonly string[] {
    return this.#ground.outside.owners(db, key);
  }

  ownPlace(db: number, key: Buffer): number {
    return this.#ground.outside.ownPlace(db, key);
  }

  explain(db: number, key: Buffer, element?: Element): MaybePromise<Explanation> {
    return this.#ground.outside.explain(db, key, element);
  }

  hasOpened(db: number, key: Buffer): boolean {
    return this.#find(db, key) !== undefined;
  }

  #open(db: number, key: Buffer): StagedRecord {
    if (this.#last?.recordKey.matches(db, key) !== true) {
      this.#last = this.#find(db, key) ?? this.#take(db, key);
    }
    return this.#last;
  }

  #find(db: number, key: Buffer): StagedRecord | undefined {
    const { drafts } = this;
    if (drafts.length > fewKeys) {
      this.#byText ??= new Map(
        drafts.map((draft) => [keyText(draft.recordKey.db, draft.recordKey.key), draft]),
      );
      return this.#byText.get(keyText(db, key));
    }
    for (const draft of drafts) if (draft.recordKey.matches(db, key)) return draft;
    return undefined;
  }

  #take(db: number, key: Buffer): StagedRecord {
    const draft = this.#draftOf(this.#ground.locator.locate(db, key));
    this.drafts.push(draft);
    this.#byText?.set(keyText(db, key), draft);
    return draft;
  }

  /** Returns the staged record of a key or element, if the transaction has opened it. */
  opened(place: RecordKey): StagedRecord | undefined {
    if (place.isElement) return this.#openedElement(place);
    return this.#find(place.db, place.key);
  }

  /** Opens an element's record. If it is not in memory, the run becomes speculative. */
  openElement(place: RecordKey): StagedRecord {
    const known = this.#openedElement(place);
    if (known !== undefined) return known;
    const draft = this.#draftOf(place);
    this.#elements.push(draft);
    this.#elementsById?.set(place.id, draft);
    return draft;
  }

  needElement(place: RecordKey): StagedRecord {
    const draft = this.openElement(place);
    if (this.missing.length > 0) throw notHere;
    return draft;
  }

  needFullCollection(head: RecordKey): never {
    this.needsFullCollections = true;
    this.missing.push(head);
    throw notHere;
  }

  #openedElement(place: RecordKey): StagedRecord | undefined {
    const drafts = this.#elements;
    if (drafts.length > fewKeys) {
      this.#elementsById ??= new Map(drafts.map((draft) => [draft.recordKey.id, draft]));
      return this.#elementsById.get(place.id);
    }
    const { storageKey } = place;
    for (const draft of drafts) if (sameBytes(draft.recordKey.storageKey, storageKey)) return draft;
    return undefined;
  }

  /** Deletes a key and all its known elements. */
  endKey(db: number, key: Buffer): void {
    this.update(db, key, { kind: 'delete' });
  }

  taking(taken: Taken, remove: () => void): void {
    this.#taking = taken;
    try {
      remove();
    } finally {
      this.#taking = undefined;
    }
  }

  goesOn(steps?: number): void {
    this.#ground.goesOn?.(steps);
  }

  ringOwners(): Owners | undefined {
    return this.#ground.owners;
  }

  #draftOf(place: RecordKey): StagedRecord {
    const draft = this.#openDraft(place, this.flushes.get(place.db));
    if (draft === undefined) this.missing.push(place);
    if (this.missing.length > this.#missingMax) throw notHere;
    return draft ?? this.#ground.guess(place);
  }

  /** Stages a new record. `undo` reverts any side effects if the change is rolled back. */
  change(draft: StagedRecord, record: Record, undo?: () => void): void {
    this.goesOn();
    const collection = draft.accessedCollection;
    const before = draft.isChanged ? draft.record : undefined;
    const taken = this.#taking;
    if (collection === undefined) this.#changes.push({ draft, before, record, undo, taken });
    else {
      const { state } = collection;
      const restore = (): void => {
        collection.restore(state);
        undo?.();
      };
      this.#changes.push({ draft, before, record, undo: restore, taken });
      if (!collection.applyVersionVector(record.vv)) collection.isStale = true;
    }
    draft.change(record);
    this.written.add(record, before);
  }

  #follow<T>(draft: StagedRecord, { record, result }: MutationResult<T>, undo?: () => void): T {
    if (record !== undefined) this.change(draft, record, undo);
    return result;
  }
}
