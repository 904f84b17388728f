/** One attempt at a transaction, as seen by the transaction body. */
import type { MaybePromise } from '../../base/later.ts';
import type { ElementKind } from '../../storage/engine/element-keys.ts';
import type { OpenStagedRecord, StagedRecord } from '../../storage/replica/draft.ts';
import type { Coordinator } from '../coordinator/common/coordinator.ts';
import type { Ground } from './ground.ts';
import type { KeyElements } from './key-elements.ts';
import { noRequest, type Request, type Steps } from './steps.ts';
import type { Crates, Unit } from './unit.ts';
import { UnitView } from './unit-view.ts';

/** Step numbers reserved for each command. No command needs this many. */
const stepsMax = 2 ** 30;

export class RunningUnit implements Unit {
  readonly view: UnitView;
  readonly nowMs: number;
  /**
   * The error of a command that failed after a flush. A flush cannot be undone separately, so the
   * transaction fails.
   */
  failure: unknown;
  comesFirst = false;
  /** The last command started before the run became speculative, and its step number. */
  soundRequest: Request = noRequest;
  soundAt = 0;
  readonly #steps: Steps;
  readonly #furthest: number;
  #asked = 0;
  #request: Request = noRequest;
  /** Number of `memoize` calls so far, by kind. */
  #kept: Map<string, number> | undefined;
  #committed: (() => void)[] | undefined;
  #reports: (() => void)[] | undefined;

  constructor(ground: Ground, open: OpenStagedRecord, drafts: StagedRecord[], steps: Steps) {
    this.nowMs = ground.nowMs;
    this.#steps = steps;
    this.#furthest = steps.furthest;
    this.view = new UnitView(ground, open, drafts, this);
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

  hasOpened(db: number, key: Buffer): boolean {
    return this.view.hasOpened(db, key);
  }

  store(db: number, key: Buffer, crates: Crates): void {
    this.view.store(db, key, crates);
  }

  need(db: number, keys: readonly Buffer[]): void {
    this.view.need(db, keys);
  }

  revive(db: number, key: Buffer): void {
    this.view.revive(db, key);
  }

  goesOn(steps?: number): void {
    this.view.goesOn(steps);
  }

  once<A>(start: () => MaybePromise<A>): A {
    this.goesOn();
    return this.#steps.take(this.#nextStep(), start, this.#request);
  }

  keep<A>(kind: string, start: () => MaybePromise<A>, holds?: (kept: A) => boolean): A {
    this.#kept ??= new Map();
    const number = (this.#kept.get(kind) ?? 0) + 1;
    this.#kept.set(kind, number);
    return this.#steps.keep(`${number} ${kind}`, start, holds);
  }

  nextCommand(): void {
    this.#asked = (Math.floor(this.#asked / stepsMax) + 1) * stepsMax;
    this.asksFor(noRequest);
  }

  asksFor(request: Request): void {
    this.#request = request;
    if (this.isVoid) return;
    this.soundRequest = request;
    this.soundAt = this.#asked;
  }

  #nextStep(): number {
    const at = this.#asked;
    this.#asked += 1;
    this.#steps.furthest = Math.max(this.#asked, this.#furthest);
    return at;
  }

  get isVoid(): boolean {
    return this.view.missing.length > 0;
  }

  get isRepeating(): boolean {
    return this.#asked <= this.#furthest;
  }

  get hasStrayed(): boolean {
    return this.#steps.hasStrayed;
  }

  unlessVoid(report: () => void): void {
    this.#reports ??= [];
    this.#reports.push(report);
  }

  /** Runs the `unlessSpeculative` callbacks. Called when a run ends without being speculative. */
  counts(): void {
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
    const waiting = this.#committed?.length ?? 0;
    try {
      return run();
    } catch (error) {
      this.view.revert(mark);
      this.#committed?.splice(waiting);
      if (this.view.flushes !== flushes) this.failure ??= error;
      throw error;
    }
  }

  mustComeFirst(): void {
    this.comesFirst = true;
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
