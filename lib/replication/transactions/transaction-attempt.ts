/** One attempt at a transaction, as seen by the transaction body. */

import type { MaybePromise } from '../../base/maybe-promise.ts';
import type { PlainValue } from '../../base/plain-value.ts';
import type { Fold } from '../../model/counters/folding.ts';
import type { SegmentLimits, SegmentReader } from '../../model/strings/segments.ts';
import type { ElementKind } from '../../storage/engine/element-keys.ts';
import type { RecordKey } from '../../storage/records/record-key.ts';
import type { StagedRecord } from '../../storage/replica/staged-record.ts';
import type { Coordinator } from '../operations/coordinator.ts';
import type { KeyElements } from './key-elements.ts';
import type { RemoteLogs } from './remote-logs.ts';
import { noStepCommand, type StepCache, type StepCommand } from './step-cache.ts';
import type {
  DatabaseKey,
  RemoteOperation,
  SegmentsToEdit,
  SnapshotChunks,
  Transaction,
} from './transaction.ts';
import type { RecordSource, TransactionBackend } from './transaction-backend.ts';
import { TransactionView } from './transaction-view.ts';

/** Step numbers reserved for each command. No command needs this many. */
const maxSteps = 2 ** 30;

export class TransactionAttempt implements Transaction {
  readonly view: TransactionView;
  readonly nowMs: number;
  readonly mayHaveRemoteKeys: boolean;
  mustBeRepeatable: boolean;
  /**
   * The error of a command that failed after a flush. A flush cannot be undone separately, so the
   * transaction fails.
   */
  failure: unknown;
  isSloppy = false;
  /** The last command started before the run became speculative, and its step number. */
  lastValidCommand: StepCommand = noStepCommand;
  lastValidStep = 0;
  readonly #steps: StepCache;
  readonly #remoteLogs: RemoteLogs | undefined;
  readonly #furthest: number;
  #asked = 0;
  #request: StepCommand = noStepCommand;
  /** Number of `memoize` calls so far, by kind. */
  #kept: Map<string, number> | undefined;
  #committed: (() => void)[] | undefined;
  #reports: (() => void)[] | undefined;

  constructor(
    backend: TransactionBackend,
    source: RecordSource,
    stagedRecords: StagedRecord[],
    steps: StepCache,
    remoteLogs?: RemoteLogs,
  ) {
    this.nowMs = source.nowMs;
    this.mayHaveRemoteKeys = remoteLogs !== undefined;
    this.mustBeRepeatable = remoteLogs?.isEmpty === false;
    this.#steps = steps;
    this.#remoteLogs = remoteLogs;
    this.#furthest = steps.furthest;
    this.view = new TransactionView(backend, source, stagedRecords, this, remoteLogs);
  }

  get coordinator(): Coordinator {
    return this.view;
  }

  elements(db: number, key: Buffer, kind: ElementKind): KeyElements {
    return this.view.elements(db, key, kind);
  }

  anyElements(db: number, key: Buffer): KeyElements | undefined {
    return this.view.anyElements(db, key);
  }

  segments(db: number, key: Buffer): SegmentReader | undefined {
    return this.view.segments(db, key);
  }

  segmentsToEdit(
    db: number,
    key: Buffer,
    offset: number | undefined,
    count: number,
    limits: SegmentLimits,
  ): SegmentsToEdit | undefined {
    return this.view.segmentsToEdit(db, key, offset, count, limits);
  }

  isRemote(key: Buffer): boolean {
    return this.view.isRemote(key);
  }

  runRemote(key: DatabaseKey, operation: RemoteOperation): PlainValue {
    return this.view.runRemote(key, operation);
  }

  hasOpened(db: number, key: Buffer): boolean {
    return this.view.hasOpened(db, key);
  }

  storeChunks(db: number, key: Buffer, chunks: SnapshotChunks): void {
    this.view.store(db, key, chunks);
  }

  preload(db: number, keys: readonly Buffer[]): void {
    this.view.need(db, keys);
  }

  reconcile(db: number, key: Buffer): void {
    this.view.revive(db, key);
  }

  foldCounter(recordKey: RecordKey, fold: Fold): void {
    this.view.foldCounter(recordKey, fold);
  }

  heartbeat(steps?: number): void {
    this.view.heartbeat(steps);
  }

  once<A>(start: () => MaybePromise<A>): A {
    this.heartbeat();
    return this.#steps.take(this.#nextStep(), start, this.#request);
  }

  memoize<A>(kind: string, start: () => MaybePromise<A>, isValid?: (kept: A) => boolean): A {
    this.#kept ??= new Map();
    const number = (this.#kept.get(kind) ?? 0) + 1;
    this.#kept.set(kind, number);
    return this.#steps.memoize(`${number} ${kind}`, start, isValid);
  }

  get identity(): object {
    return this.#steps;
  }

  get stepNumber(): number {
    return this.#asked;
  }

  nextCommand(): void {
    this.#asked = (Math.floor(this.#asked / maxSteps) + 1) * maxSteps;
    this.setScriptCommand(noStepCommand);
  }

  setScriptCommand(request: StepCommand): void {
    this.#request = request;
    if (this.isSpeculative) return;
    this.lastValidCommand = request;
    this.lastValidStep = this.#asked;
  }

  #nextStep(): number {
    const at = this.#asked;
    this.#asked += 1;
    this.#steps.furthest = Math.max(this.#asked, this.#furthest);
    return at;
  }

  get isSpeculative(): boolean {
    return this.view.isSpeculative;
  }

  get awaitsFirstResults(): boolean {
    return this.#remoteLogs?.awaitsFirstResults === true;
  }

  get isRepeating(): boolean {
    return this.#asked <= this.#furthest;
  }

  get hasDiverged(): boolean {
    return this.#steps.hasDiverged;
  }

  unlessSpeculative(report: () => void): void {
    this.#reports ??= [];
    this.#reports.push(report);
  }

  /** Runs the `unlessSpeculative` callbacks. Called when a run ends without being speculative. */
  emitReports(): void {
    if (this.#reports !== undefined) for (const report of this.#reports.splice(0)) report();
  }

  mark(): number {
    return this.view.mark;
  }

  revert(mark: number): void {
    this.view.revert(mark);
  }

  attempt<A>(run: () => A): A {
    const { mark, flushes } = this.view;
    const waiting = this.commitCallbackCount;
    try {
      return run();
    } catch (error) {
      this.rollBack(mark, waiting);
      if (this.view.flushes !== flushes) this.failure ??= error;
      throw error;
    }
  }

  get commitCallbackCount(): number {
    return this.#committed?.length ?? 0;
  }

  /** Discards the writes and commit callbacks that were added after these savepoints. */
  rollBack(mark: number, commitCallbackCount: number): void {
    this.view.revert(mark);
    this.#committed?.splice(commitCallbackCount);
  }

  onCommit(run: () => void): void {
    this.#committed ??= [];
    this.#committed.push(run);
  }

  /** True if any `onCommit` callbacks are registered. */
  get awaitsCommit(): boolean {
    return this.#committed !== undefined;
  }

  committed(): void {
    if (this.#committed !== undefined) for (const run of this.#committed) run();
  }
}
