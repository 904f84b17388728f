/**
 * A transaction's view of the data: the stored records, overlaid with its own changes. It
 * implements `Coordinator` synchronously, so command handlers run on it unchanged.
 *
 * A key that is not in memory is added to `missing`, and the run becomes speculative. It continues
 * with a guessed value to discover which other keys it needs, so a script with a hundred keys runs
 * twice rather than a hundred times. Operations on keys that this node does not own go into logs for
 * their coordinators (remote-logs.ts), and their results are guessed likewise.
 */

import { appendItem, mapDefined } from '../../base/arrays.ts';
import { assert } from '../../base/assert.ts';
import { emptyBytes, mapKey, maxBorrowedBytes, pooledCopy, sameBytes } from '../../base/bytes.ts';
import { decodeErrorCode } from '../../base/error-codes.ts';
import { notLoaded, RedisError } from '../../base/errors.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import { decodePlainValue, encodePlainValue, type PlainValue } from '../../base/plain-value.ts';
import { counterOf } from '../../model/causal/counter-merge.ts';
import type { CounterContext } from '../../model/causal/counter-writes.ts';
import { type Timestamp, timestampFromMs } from '../../model/causal/hybrid-clock.ts';
import { keyTimeOf } from '../../model/causal/key-times.ts';
import { plainSibling, type Record, siblingKind } from '../../model/causal/record.ts';
import { emptyVersionVector, type VersionVector } from '../../model/causal/version-vector.ts';
import { visibleSibling, winningSibling } from '../../model/causal/visibility.ts';
import type { Fold } from '../../model/counters/folding.ts';
import type { SegmentedString, SegmentLimits } from '../../model/strings/segments.ts';
import type { Update, VisibleValue } from '../../model/strings/update.ts';
import {
  type Element,
  type ElementKind,
  elementKindOf,
  parseElementKey,
} from '../../storage/engine/element-keys.ts';
import {
  chunkRecordKey,
  parentRecordKey,
  type RecordKey,
} from '../../storage/records/record-key.ts';
import type { StagedRow } from '../../storage/replica/record-store.ts';
import type { MutationResult } from '../../storage/replica/replica.ts';
import { createPlaceholderRecord, type StagedRecord } from '../../storage/replica/staged-record.ts';
import type {
  Coordinator,
  DatabaseCounts,
  KeyExplanation,
  KeyScanPage,
  KeysCoordinator,
  PlainReadOptions,
  PutRequest,
  ReadOptions,
  ScanOptions,
  UpdateResult,
  WriteOptions,
} from '../operations/coordinator.ts';
import type { Quorum } from '../operations/quorum-policy.ts';
import { executeFold, executePut, executeUpdate } from '../operations/update-core.ts';
import { DatabaseView } from './database-view.ts';
import {
  awaitOtherRegions,
  createOwnElementsTombstone,
  type KeyOwnersView,
  mustDeleteIndividually,
} from './emptied-keys.ts';
import { KeyElements, type PoppedElements, type TransactionChanges } from './key-elements.ts';
import { keyTimeFor, stampKeyTime, withEndTimes } from './key-time-writes.ts';
import { type AmendRecord, PackDraft } from './pack-draft.ts';
import { PatchedValues, toStringPatch } from './patched-values.ts';
import { onlyRevives, planReconciliation, survivingCollection } from './reconcile.ts';
import { type RecordAccess, RemoteRecords } from './record-operations.ts';
import type { KeyChange, RemoteLogs } from './remote-logs.ts';
import {
  damagedStringError,
  isSegmented,
  openSegments,
  prepareForContext,
  renewsLargeString,
  type StringChanges,
  splitString,
  updateSegmented,
} from './segmented-strings.ts';
import {
  type DatabaseKey,
  databaseKeyId,
  type RemoteOperation,
  type SegmentsToEdit,
  type SnapshotChunks,
  type Transaction,
} from './transaction.ts';
import type { RecordSource, TransactionBackend } from './transaction-backend.ts';
import { WrittenBytes } from './written-bytes.ts';

/** A speculative run may miss this many keys, or as many as it is known to need if that is more. */
const minGuesses = 10_000;

interface Change {
  /** For a write that another node has staged, a placeholder that is never changed. */
  readonly staged: StagedRecord;
  /** The record before this change; undefined for the stored one. */
  readonly before: Record | undefined;
  readonly record: Record;
  /** Reverts the side effects of the change. */
  readonly undo: (() => void) | undefined;
  /** The pop to which this change belongs, if any. */
  readonly popped: PoppedElements | undefined;
}

/** Returns the staged record if this is the last change to it. */
function stageIfLast({ staged, before, record }: Change): StagedRecord | undefined {
  return staged.record === record && before !== record ? staged : undefined;
}

export function isIncrement({ kind }: Update): boolean {
  return kind === 'increment' || kind === 'increment-float';
}

/** Up to this many keys are searched linearly. More are indexed in a Map. */
const fewKeys = 4;
/** Copying a shorter value again is cheaper than remembering its copy. */
const minSharedCopyBytes = 1024;
const damagedCollection =
  'UNAVAILABLE a collection has corrupt elements, so nothing was written; restore it from a ' +
  'backup, or delete it';
const noFlushes: ReadonlyMap<number, Timestamp> = new Map();
const noStagedRecords: readonly StagedRecord[] = [];
const nothingPopped: readonly PoppedElements[] = [];
const noRows: readonly StagedRow[] = [];

const nothingDeleted: UpdateResult = {
  applied: false,
  before: undefined,
  after: undefined,
  vv: emptyVersionVector,
};

export class TransactionView implements Coordinator, TransactionChanges, StringChanges {
  /** Keys that must be loaded before the transaction can run. */
  readonly missing: RecordKey[] = [];
  /** An EXPIRE has found no key or has deleted one, which only an owner can do reliably. */
  needsOwner = false;
  readonly written = new WrittenBytes();
  readonly #backend: TransactionBackend;
  readonly #source: RecordSource;
  readonly #txn: Pick<Transaction, 'isSloppy' | 'once'>;
  /** Every key that the transaction has opened. */
  stagedRecords: StagedRecord[];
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
  #maxMissing: number;
  #hasOpenedCollection = false;
  /** True once the transaction has used a collection that lacks elements. It may then only read. */
  #hasOpenedDamaged = false;
  /** The changes in order, so that those of a failed command can be undone. */
  #changes: Change[] = [];
  #taking: PoppedElements | undefined;
  #patched: PatchedValues | undefined;
  #drafts: Map<StagedRecord, PackDraft> | undefined;
  /** The latest copy of each key's value, shared by repeated reads. */
  #copies: Map<StagedRecord, Buffer> | undefined;

  readonly #remoteLogs: RemoteLogs | undefined;
  #remoteRecords: RemoteRecords | undefined;
  /** True while a remote operation runs on a placeholder. */
  #isGuessing = false;
  #hasOutdatedLogs = false;
  /** Number of entries in `#changes` that stand for remote writes. */
  #remoteWrites = 0;

  /**
   * `stagedRecords` are the keys that the transaction is already known to need. Without
   * `remoteLogs`, all keys are taken to be local.
   */
  constructor(
    backend: TransactionBackend,
    source: RecordSource,
    stagedRecords: StagedRecord[],
    txn: Pick<Transaction, 'isSloppy' | 'once'>,
    remoteLogs?: RemoteLogs,
  ) {
    this.#remoteLogs = remoteLogs;
    this.#backend = backend;
    this.#source = source;
    this.stagedRecords = stagedRecords;
    this.#maxMissing = Math.max(minGuesses, stagedRecords.length);
    this.#txn = txn;
  }

  get isSpeculative(): boolean {
    return this.missing.length > 0 || this.#hasOutdatedLogs;
  }

  get isSloppy(): boolean {
    return this.#txn.isSloppy;
  }

  /** Called when the body has run. The remote rows may still be those of a different run. */
  endRun(): void {
    if (this.#drafts !== undefined) for (const draft of this.#drafts.values()) draft.seal();
    if (this.#remoteLogs?.endRun() === false) this.#hasOutdatedLogs = true;
  }

  isRemote(key: Buffer): boolean {
    if (this.#remoteLogs === undefined || this.#isGuessing) return false;
    return this.#source.isRemote(this.#backend.locator.placement.slotOf(key));
  }

  runRemote({ db, key }: DatabaseKey, { name, kind, args, guess }: RemoteOperation): PlainValue {
    const logs = this.#remoteLogs;
    assert(logs !== undefined, 'only a cross-group transaction has remote keys');
    const heartbeat = (): void => this.heartbeat();
    const recordKey = this.#backend.locator.locate(db, key);
    if (!logs.has(recordKey) && !this.#source.isLeased(recordKey)) this.#addMissing(recordKey);
    const log = logs.open(recordKey);
    const operation = { kind, bytes: encodePlainValue([name, ...args], heartbeat) };
    const known = logs.append(log, operation, this.flushes.get(db) ?? 0);
    if (known === undefined) this.#hasOutdatedLogs = true;
    else if (known.isWrite) {
      const index = log.operations.length - 1;
      this.#addRemoteWrite(recordKey, () => {
        if (!logs.undo(log, index)) this.#hasOutdatedLogs = true;
      });
    }
    const result = known ?? logs.guess(log, kind);
    if (result === undefined) return this.#guess(guess);
    if (!result.isError) return decodePlainValue(result.bytes, heartbeat);
    const text = result.bytes.toString();
    throw new RedisError(text, decodeErrorCode(text));
  }

  /** The entry makes savepoints cover the write. */
  #addRemoteWrite(recordKey: RecordKey, undoInLog: () => void): void {
    const staged = createPlaceholderRecord(recordKey, this.#source.nowMs);
    const { record } = staged;
    const undo = (): void => {
      this.#remoteWrites -= 1;
      undoInLog();
    };
    this.#remoteWrites += 1;
    this.#changes = appendItem(this.#changes, {
      staged,
      before: record,
      record,
      undo,
      popped: undefined,
    });
  }

  #guess(run: () => PlainValue): PlainValue {
    this.#isGuessing = true;
    try {
      return run();
    } finally {
      this.#isGuessing = false;
    }
  }

  #remote(key: Buffer): RecordAccess | undefined {
    if (!this.isRemote(key)) return undefined;
    this.#remoteRecords ??= new RemoteRecords(this, (...call) => this.runRemote(...call));
    return this.#remoteRecords;
  }

  get usesRemoteKeys(): boolean {
    return this.#remoteLogs !== undefined && this.#remoteLogs.used.length > 0;
  }

  /** The rows that other nodes have staged for the transaction. */
  get remoteRows(): readonly StagedRow[] {
    if (this.#remoteWrites === 0) return noRows;
    return this.#remoteLogs?.written.flatMap(({ rows }) => rows) ?? noRows;
  }

  /** All opened keys and elements, which form the read set of a read-only transaction. */
  get allStaged(): readonly StagedRecord[] {
    return this.#elements.length === 0
      ? this.stagedRecords
      : [...this.stagedRecords, ...this.#elements];
  }

  /** The written records, ordered by their last write, which is also timestamp order. */
  get changed(): readonly StagedRecord[] {
    return this.#changes.length === 0 ? noStagedRecords : mapDefined(this.#changes, stageIfLast);
  }

  /** The popped elements. Empty if the transaction changed anything else. */
  get popped(): readonly PoppedElements[] {
    if (this.#remoteWrites > 0) return this.#remotePop();
    const first = this.#changes[0]?.popped;
    if (first === undefined) return nothingPopped;
    const all = [first];
    for (const { popped } of this.#changes) {
      if (popped === undefined) return nothingPopped;
      if (popped !== all.at(-1)) all.push(popped);
    }
    return all;
  }

  /** A pop is held by the owners of one key, so a remote pop must be the only write. */
  #remotePop(): readonly PoppedElements[] {
    const [only, ...others] = this.#remoteLogs?.written ?? [];
    const isAlone = others.length === 0 && this.#changes.length === this.#remoteWrites;
    return only !== undefined && isAlone ? only.popped : nothingPopped;
  }

  /** Reverts all changes, including flushes. */
  discard(): void {
    this.revert(0);
    this.flushes = noFlushes;
  }

  get mark(): number {
    return this.#changes.length;
  }

  revert(mark: number): void {
    for (const { staged, before, undo } of this.#changes.splice(mark).reverse()) {
      staged.restore(before);
      undo?.();
    }
  }

  /** Opens a collection. Throws WRONGTYPE if the key holds another type. */
  elements(db: number, key: Buffer, kind: ElementKind): KeyElements {
    this.#hasOpenedCollection = true;
    const staged = this.#open(db, key);
    this.#hasOpenedDamaged ||= this.#lacksElements(staged);
    return new KeyElements({ db, key, staged }, kind, this);
  }

  /** True if the key has corrupt elements, and no other owner from which the load restored them. */
  #lacksElements({ cachedCollection, isChanged, recordKey }: StagedRecord): boolean {
    if (!cachedCollection?.corruptRows.length || isChanged) return false;
    return this.ringOwners() === undefined || this.owners(recordKey.db, recordKey.key).length === 1;
  }

  segments(db: number, key: Buffer): SegmentedString | undefined {
    return this.isRemote(key) ? undefined : openSegments(this, this.#open(db, key));
  }

  /** See `Transaction.segmentsToEdit`. */
  segmentsToEdit(
    db: number,
    key: Buffer,
    offset: number | undefined,
    count: number,
    limits: SegmentLimits,
  ): SegmentsToEdit | undefined {
    if (this.isRemote(key)) return undefined;
    const staged = this.#open(db, key);
    const segments = openSegments(this, staged);
    if (segments !== undefined) return { segments, isCreation: false };
    const shown = staged.visibleSibling ?? survivingCollection(staged);
    if (count === 0 || shown?.kind === siblingKind.collection) return undefined;
    const length = shown?.bytes.length ?? 0;
    const untouchedBytes = Math.max(length - count, offset ?? length);
    if (untouchedBytes <= limits.maxRewrittenBytes || !this.#maySplit()) return undefined;
    return { segments: splitString(this, staged, limits), isCreation: shown === undefined };
  }

  #maySplit(): boolean {
    return !this.isSloppy && this.#backend.mayUseNewForms?.() === true;
  }

  segmentsOf(staged: StagedRecord): KeyElements {
    if (this.#lacksElements(staged)) throw damagedStringError();
    return this.elements(staged.recordKey.db, staged.recordKey.key, 'string');
  }

  store(db: number, key: Buffer, { snapshot, first, chunks }: SnapshotChunks): void {
    const meta = this.#backend.locator.locate(db, key);
    for (const [at, chunk] of chunks.entries()) {
      const staged = this.openElement(chunkRecordKey(meta, snapshot, first + at));
      this.change(staged, { vv: [snapshot], siblings: [plainSibling(snapshot, chunk)] });
    }
  }

  need(db: number, keys: readonly Buffer[]): void {
    this.#maxMissing += keys.length;
    for (const key of keys) if (!this.isRemote(key)) this.#open(db, key);
    if (this.missing.length > 0) throw notLoaded;
  }

  anyElements(db: number, key: Buffer): KeyElements | undefined {
    const shown = visibleSibling(this.#open(db, key).record, this.#source.nowMs);
    if (shown?.kind !== siblingKind.collection) return undefined;
    const kind = elementKindOf(shown.bytes[0]);
    return kind && this.elements(db, key, kind);
  }

  revive(db: number, key: Buffer): void {
    const staged = this.#open(db, key);
    if (this.#lacksElements(staged)) return;
    const reconciliation = planReconciliation(staged);
    if (reconciliation === undefined) return;
    if (!onlyRevives(staged) && awaitOtherRegions(staged, this.ringOwners())) return;
    if (reconciliation === 'delete') {
      if (!this.#mustKeepExpiry(staged)) this.#deleteEmptied(staged);
    } else if (typeof reconciliation === 'string') this.elements(db, key, reconciliation).revive();
    else this.change(staged, reconciliation);
  }

  /** True if elements that are still in hints would recreate a deleted key without its expiry. */
  #mustKeepExpiry({ record, recordKey, visibleSibling: shown }: StagedRecord): boolean {
    if ((shown?.expireAtMs ?? 0) === 0 || keyTimeOf(record, 'resolved') === 0) return false;
    return this.ringOwners()?.mayMissSloppyWrites(recordKey) === true;
  }

  /** Deletes a collection that has no elements here, but not those that may still be in hints. */
  #deleteEmptied(staged: StagedRecord): void {
    const owners = this.ringOwners();
    const mayMiss = owners?.mayMissSloppyWrites(staged.recordKey) === true;
    const tombstone = mayMiss ? createOwnElementsTombstone(staged, owners) : undefined;
    if (tombstone !== undefined) this.change(staged, tombstone);
    else if (!awaitOtherRegions(staged, owners))
      this.#updateAny(staged, { kind: 'delete' }, undefined);
  }

  foldCounter(recordKey: RecordKey, fold: Fold): void {
    if (recordKey.isElement) {
      const { db, key } = parentRecordKey(recordKey);
      const { kind, name } = parseElementKey(recordKey.storageKey);
      const elements = this.anyElements(db, key);
      if (elements?.kind === kind) elements.foldCounter(mapKey(name), fold);
      return;
    }
    const staged = this.openRecord(recordKey);
    const record = executeFold(staged, fold);
    if (record !== undefined) this.change(staged, record);
  }

  quorum(db: number): Quorum {
    return this.#backend.outside.quorum(db);
  }

  read(db: number, key: Buffer, options?: PlainReadOptions): VisibleValue | undefined {
    const remote = this.#remote(key);
    if (remote !== undefined) return remote.read(db, key);
    const staged = this.#open(db, key);
    const shown = visibleSibling(staged.record, this.#source.nowMs);
    if (shown === undefined) return survivingCollection(staged);
    const { bytes, expireAtMs, kind } = shown;
    const isLasting = bytes.length > maxBorrowedBytes && this.#patched?.has(bytes) !== true;
    const mayShare = options?.borrows === true || isLasting;
    return { bytes: mayShare ? bytes : this.#copyOf(staged, bytes), expireAtMs, kind };
  }

  readString(db: number, key: Buffer, options?: PlainReadOptions): VisibleValue | undefined {
    return this.read(db, key, options);
  }

  #copyOf(staged: StagedRecord, bytes: Buffer): Buffer {
    if (bytes.length < minSharedCopyBytes) return pooledCopy(bytes);
    this.#copies ??= new Map();
    const known = this.#copies.get(staged);
    if (known?.equals(bytes) === true) return known;
    const copy = pooledCopy(bytes);
    this.#copies.set(staged, copy);
    return copy;
  }

  readRecord(db: number, key: Buffer, _options?: ReadOptions): Record {
    const { vv, siblings } = this.#remote(key)?.readRecord(db, key) ?? this.#open(db, key).record;
    return { vv, siblings: siblings.map((one) => ({ ...one, bytes: pooledCopy(one.bytes) })) };
  }

  update(db: number, key: Buffer, update: Update, options?: WriteOptions): UpdateResult {
    const remote = this.#remote(key);
    if (remote !== undefined) return remote.update(db, key, update, options);
    if (update.kind === 'delete' && options?.context === undefined && this.#isAbsent(db, key))
      return nothingDeleted;
    const staged = this.#open(db, key);
    const isDrain = this.#hasOpenedCollection && update.kind === 'delete';
    return isDrain && mustDeleteIndividually(staged, this.ringOwners())
      ? this.#deleteIndividually(staged, update)
      : this.updateRecord(staged, update, options);
  }

  /** Cleanup scripts delete many keys that rarely exist, and staging those would double their cost. */
  #isAbsent(db: number, key: Buffer): boolean {
    const source = this.#source;
    if (source.isCertainlyAbsent === undefined || this.#find(db, key) !== undefined) return false;
    const recordKey = this.#backend.locator.locate(db, key);
    if (this.#isGuessing || this.ringOwners()?.holdsPop(recordKey)) return false;
    return source.isCertainlyAbsent(recordKey);
  }

  #deleteIndividually(staged: StagedRecord, update: Update): UpdateResult {
    const { db, key } = staged.recordKey;
    if (survivingCollection(staged) !== undefined) this.revive(db, key);
    const elements = this.anyElements(db, key);
    // Expired elements, and those of a hidden type, are only superseded by a tombstone.
    if (elements?.size !== staged.collection.size) return this.updateRecord(staged, update);
    const { result } = executeUpdate(staged, update, this.#backend.limits(), undefined);
    for (const { name } of [...elements]) elements.delete(name);
    if (staged.visibleSibling !== undefined) this.#deleteEmptied(staged);
    return { ...result, vv: staged.vv };
  }

  /** Like `update`, for a key that is open. */
  updateRecord(staged: StagedRecord, update: Update, options?: WriteOptions): UpdateResult {
    const owners = this.ringOwners();
    if (owners === undefined || options?.context !== undefined)
      return this.#updateAny(staged, update, options);
    if (this.isSloppy && isIncrement(update)) this.#dropExpiredUnconfirmed(staged);
    const keyTime = keyTimeFor(staged, update, owners);
    const result = this.#updateAny(staged, update, options);
    if (this.isSloppy && update.kind === 'delete') this.#deleteExpiredUnconfirmed(staged);
    if (keyTime !== undefined) this.change(staged, stampKeyTime(staged, keyTime, owners));
    return result;
  }

  /**
   * The owners that are down may have extended the life of a counter that has expired here. An
   * increment therefore starts a new counter under a new actor, instead of cancelling the old one.
   */
  #dropExpiredUnconfirmed(staged: StagedRecord): void {
    const winner = winningSibling(staged.record.siblings);
    if (winner?.kind !== siblingKind.value || staged.visibleSibling !== undefined) return;
    const outageAt = timestampFromMs(this.counterContext(staged.recordKey).outageAtMs());
    if (counterOf(winner).expiryOrder >= outageAt) return;
    staged.stored.retireActors?.();
    this.change(staged, { vv: staged.vv, siblings: [] });
  }

  /** DEL finds nothing in an expired key, which the owners that are down may have extended. */
  #deleteExpiredUnconfirmed(staged: StagedRecord): void {
    if (staged.expireAtMs === 0 || staged.visibleSibling !== undefined) return;
    this.#updateAny(staged, { kind: 'set', bytes: emptyBytes, expireAtMs: 0 }, undefined);
    this.#updateAny(staged, { kind: 'delete' }, undefined);
  }

  #updateAny(
    staged: StagedRecord,
    update: Update,
    options: WriteOptions | undefined,
  ): UpdateResult {
    const { recordKey } = staged;
    if (survivingCollection(staged) !== undefined) this.revive(recordKey.db, recordKey.key);
    const isCreation = options?.detectsCreation === true && staged.visibleSibling === undefined;
    const isRenewal = renewsLargeString(staged, update) && options?.returnsContext !== true;
    const deleted = this.#collectionDeletedInOutage(staged, update);
    const result =
      deleted === undefined
        ? this.#update(staged, update, options)
        : deleted.cancelCountersAfter(this.#update.bind(this, staged, update, options));
    if (update.kind === 'expire' && result.after === undefined) this.needsOwner = true;
    else if (isRenewal && result.applied && this.#maySplitUnchanged(staged))
      splitString(this, staged);
    return isCreation ? { ...result, isCreation } : result;
  }

  /** Splitting writes the value again, which would win over a SET that this node has missed. */
  #maySplitUnchanged({ record, recordKey }: StagedRecord): boolean {
    const owners = this.ringOwners();
    if (!this.#maySplit() || record.siblings.length > 1) return false;
    if (owners === undefined) return true;
    const seesAll = owners.areAllUp(recordKey) && owners.quorumsOverlap(recordKey);
    return seesAll && !owners.mayMissSloppyWrites(recordKey);
  }

  #collectionDeletedInOutage({ recordKey }: StagedRecord, update: Update): KeyElements | undefined {
    if (update.kind !== 'delete' || !this.counterContext(recordKey).mayHaveUnseenWriters())
      return undefined;
    return this.anyElements(recordKey.db, recordKey.key);
  }

  #update(staged: StagedRecord, update: Update, options: WriteOptions | undefined): UpdateResult {
    return staged.holdsCollection() && isSegmented(staged)
      ? updateSegmented(this, staged, update, options)
      : this.updateOwnRecord(staged, update, options);
  }

  updateOwnRecord(staged: StagedRecord, update: Update, options?: WriteOptions): UpdateResult {
    const limits = this.#backend.limits();
    const patch = toStringPatch(update, staged, limits);
    if (patch === undefined) {
      const context = options?.context && this.#contextOf(staged, options.context);
      const counters = this.counterContext(staged.recordKey);
      const result = this.apply(staged, executeUpdate(staged, update, limits, context, counters));
      const { before } = result;
      if (before === undefined || this.#patched?.has(before.bytes) !== true) return result;
      return { ...result, before: { ...before, bytes: pooledCopy(before.bytes) } };
    }
    this.#patched ??= new PatchedValues();
    const { value, undo } = this.#patched.patch(patch);
    const set = { kind: 'set', bytes: value, expireAtMs: 'keep' } as const;
    return this.apply(staged, executeUpdate(staged, set, limits, undefined), undo);
  }

  put(db: number, key: Buffer, request: PutRequest): VersionVector {
    return (
      this.#remote(key)?.put(db, key, request) ?? this.putRecord(this.#open(db, key), request).vv
    );
  }

  /** Like `put`, for a key that is open. */
  putRecord(staged: StagedRecord, request: PutRequest): UpdateResult {
    const context = this.#contextOf(staged, request.context);
    if (isSegmented(staged)) prepareForContext(this, staged, request.context);
    const decision = executePut(
      staged,
      { ...request, context },
      this.#backend.limits().siblingLimit,
      this.counterContext(staged.recordKey),
    );
    // W nodes must hold what the client has seen, even if this changes nothing.
    const isKept = decision.record === undefined && staged.vv.length > 0;
    return this.apply(staged, isKept ? { ...decision, record: staged.record } : decision);
  }

  #contextOf({ recordKey }: StagedRecord, seen: VersionVector): VersionVector {
    return this.#backend.withoutTrimmedActors?.(recordKey, seen) ?? seen;
  }

  scan(
    db: number,
    cursor: bigint,
    count: number,
    options?: ScanOptions,
  ): MaybePromise<KeyScanPage> {
    return this.#database(db).scan(cursor, count, options?.prefix);
  }

  randomKey(db: number): MaybePromise<Buffer | undefined> {
    return this.#database(db).randomKey();
  }

  counts(db: number): MaybePromise<DatabaseCounts> {
    return this.#database(db).counts();
  }

  /** The key must be local. */
  changeOf(db: number, key: Buffer): KeyChange {
    return this.#changeOf(this.#open(db, key));
  }

  #changeOf({ record, stored }: StagedRecord): KeyChange {
    const { nowMs } = this.#source;
    const expiryOf = (version: Record): number | null =>
      visibleSibling(version, nowMs)?.expireAtMs ?? null;
    return [expiryOf(stored.record), expiryOf(record)];
  }

  #database(db: number): DatabaseView {
    const changed = this.stagedRecords
      .filter(({ recordKey, isChanged }) => isChanged && recordKey.db === db)
      .map((staged) => ({ key: staged.recordKey.key, change: this.#changeOf(staged) }));
    for (const { change, recordKey, writes } of this.#remoteLogs?.used ?? [])
      if (writes > 0 && recordKey.db === db && change) changed.push({ key: recordKey.key, change });
    return new DatabaseView(this.#backend.outside, db, {
      changed,
      isFlushed: this.flushes.has(db),
    });
  }

  flush(dbs: readonly number[]): void {
    const issue = (): Timestamp =>
      this.#backend.issueFlushTimestamp(this.#txn, dbs, this.stagedRecords);
    this.applyFlush(dbs, this.#remoteLogs?.flushTimestamp(issue) ?? issue());
  }

  /** Also discards the transaction's earlier writes to these databases. */
  applyFlush(dbs: readonly number[], timestamp: Timestamp): void {
    this.flushes = new Map([...this.flushes, ...dbs.map((db) => [db, timestamp] as const)]);
    this.stagedRecords = this.stagedRecords.filter(({ recordKey }) => !dbs.includes(recordKey.db));
    this.#byText = undefined;
    this.#last = undefined;
    this.#elements = this.#elements.filter(({ recordKey }) => !dbs.includes(recordKey.db));
    this.#elementsById = undefined;
    const isDropped = ({ staged }: Change): boolean => dbs.includes(staged.recordKey.db);
    // Undo in-memory changes, because collections are shared and the transaction may be rerun.
    for (const { undo } of this.#changes.filter(isDropped).reverse()) undo?.();
    this.#changes = this.#changes.filter((change) => !isDropped(change));
  }

  coordinatorOf(): KeysCoordinator {
    return 'here';
  }

  countReplicas(db: number, key: Buffer, w: number): MaybePromise<number> {
    return this.#backend.outside.countReplicas(db, key, w);
  }

  countSlotReplicas(slots: readonly number[], w: number): MaybePromise<readonly number[]> {
    return this.#backend.outside.countSlotReplicas(slots, w);
  }

  owners(db: number, key: Buffer): readonly string[] {
    return this.#backend.outside.owners(db, key);
  }

  preferenceIndex(db: number, key: Buffer): number {
    return this.#backend.outside.preferenceIndex(db, key);
  }

  explain(db: number, key: Buffer, element?: Element): MaybePromise<KeyExplanation> {
    return this.#backend.outside.explain(db, key, element);
  }

  hasOpened(db: number, key: Buffer): boolean {
    if (!this.isRemote(key)) return this.#find(db, key) !== undefined;
    return this.#remoteLogs?.has(this.#backend.locator.locate(db, key)) === true;
  }

  openRecord(recordKey: RecordKey): StagedRecord {
    const first = this.stagedRecords[0];
    return first?.recordKey === recordKey ? first : this.#open(recordKey.db, recordKey.key);
  }

  #open(db: number, key: Buffer): StagedRecord {
    if (this.#last?.recordKey.matches(db, key) !== true) {
      this.#last = this.#find(db, key) ?? this.#take(db, key);
    }
    return this.#last;
  }

  #find(db: number, key: Buffer): StagedRecord | undefined {
    const { stagedRecords } = this;
    if (stagedRecords.length > fewKeys) {
      this.#byText ??= new Map(
        stagedRecords.map((staged) => [
          databaseKeyId(staged.recordKey.db, staged.recordKey.key),
          staged,
        ]),
      );
      return this.#byText.get(databaseKeyId(db, key));
    }
    for (const staged of stagedRecords) if (staged.recordKey.matches(db, key)) return staged;
    return undefined;
  }

  #take(db: number, key: Buffer): StagedRecord {
    const staged = this.#stagedOf(this.#backend.locator.locate(db, key));
    this.stagedRecords.push(staged);
    this.#byText?.set(databaseKeyId(db, key), staged);
    return staged;
  }

  /** Returns the staged record of a key or element, if the transaction has opened it. */
  opened(recordKey: RecordKey): StagedRecord | undefined {
    if (recordKey.isElement) return this.#openedElement(recordKey);
    return this.#find(recordKey.db, recordKey.key);
  }

  /** Opens an element's record. If it is not in memory, the run becomes speculative. */
  openElement(recordKey: RecordKey): StagedRecord {
    const known = this.#openedElement(recordKey);
    if (known !== undefined) return known;
    const staged = this.#stagedOf(recordKey);
    this.#elements = appendItem(this.#elements, staged);
    this.#elementsById?.set(recordKey.id, staged);
    return staged;
  }

  needElement(recordKey: RecordKey): StagedRecord {
    const staged = this.openElement(recordKey);
    if (this.missing.length > 0) throw notLoaded;
    return staged;
  }

  #openedElement(recordKey: RecordKey): StagedRecord | undefined {
    const stagedRecords = this.#elements;
    if (stagedRecords.length > fewKeys) {
      this.#elementsById ??= new Map(stagedRecords.map((staged) => [staged.recordKey.id, staged]));
      return this.#elementsById.get(recordKey.id);
    }
    const { storageKey } = recordKey;
    for (const staged of stagedRecords)
      if (sameBytes(staged.recordKey.storageKey, storageKey)) return staged;
    return undefined;
  }

  beginDraft(meta: StagedRecord, kind: number): void {
    if (this.isSloppy || !meta.canPack || this.#backend.mayUseNewForms?.() !== true) return;
    if (this.counterContext(meta.recordKey).isFallback || !PackDraft.isPossible(meta)) return;
    const drafts = this.#drafts ?? new Map<StagedRecord, PackDraft>();
    const previous = drafts.get(meta);
    this.#drafts = drafts.set(meta, new PackDraft(meta, kind, this.#amend));
    this.#amend(meta, meta.record, () =>
      previous ? drafts.set(meta, previous) : drafts.delete(meta),
    );
  }

  draftOf(meta: StagedRecord): PackDraft | undefined {
    const draft = this.#drafts?.get(meta);
    // Further elements then go through `change`, which refuses them.
    if (this.#hasOpenedDamaged) draft?.seal();
    return draft;
  }

  readonly #amend: AmendRecord = (staged, record, undo) => {
    const before = staged.record;
    this.heartbeat();
    this.#changes.push({ staged, before, record, undo, popped: undefined });
    if (record === before) return;
    staged.change(record);
    this.written.add(record, before);
  };

  /** Deletes a key and all its known elements. */
  deleteKey(db: number, key: Buffer): void {
    this.#updateAny(this.#open(db, key), { kind: 'delete' }, undefined);
  }

  recordPop(popped: PoppedElements, remove: () => void): void {
    this.#taking = popped;
    try {
      remove();
    } finally {
      this.#taking = undefined;
    }
  }

  heartbeat(steps?: number): void {
    this.#backend.heartbeat?.(steps);
  }

  counterContext({ slot }: RecordKey): CounterContext {
    return this.#backend.counterContext(slot);
  }

  ringOwners(): KeyOwnersView | undefined {
    return this.#backend.owners;
  }

  #stagedOf(recordKey: RecordKey): StagedRecord {
    if (this.#remoteLogs !== undefined && this.#source.isRemote(recordKey.slot)) {
      assert(this.#isGuessing, 'a remote key must be used through runRemote');
      return createPlaceholderRecord(recordKey, this.#source.nowMs);
    }
    const staged = this.#source.open(recordKey, this.flushes.get(recordKey.db));
    if (staged === undefined) this.#addMissing(recordKey);
    return staged ?? this.#source.guess(recordKey);
  }

  #addMissing(recordKey: RecordKey): void {
    if (this.missing.push(recordKey) > this.#maxMissing) throw notLoaded;
  }

  /** Stages a new record. `undo` reverts any side effects if the change is rolled back. */
  change(staged: StagedRecord, next: Record, undo?: () => void): void {
    this.heartbeat();
    const collection = staged.accessedCollection;
    const record = collection === undefined ? next : withEndTimes(staged, next, this.ringOwners());
    const before = staged.isChanged ? staged.record : undefined;
    const popped = this.#taking;
    if (collection === undefined)
      this.#changes = appendItem(this.#changes, { staged, before, record, undo, popped });
    else {
      const { state } = collection;
      const restore = (): void => {
        collection.restore(state);
        undo?.();
      };
      this.#changes = appendItem(this.#changes, { staged, before, record, undo: restore, popped });
      if (!collection.applyVersionVector(record.vv)) collection.isStale = true;
    }
    staged.change(record);
    this.written.add(record, before);
    this.written.check();
    // The caller has already changed the elements, which only the recorded change can undo.
    if (this.#hasOpenedDamaged) throw new RedisError(damagedCollection, 'corrupt');
  }

  /** Stages the mutation's record, if it has one, and returns its result. */
  apply<T>(staged: StagedRecord, { record, result }: MutationResult<T>, undo?: () => void): T {
    if (record !== undefined) this.change(staged, record, undo);
    return result;
  }
}
