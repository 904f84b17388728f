/**
 * Runs the body of a unit until it has all that it needs: load, run in one turn, commit; where
 * something was missing, from the start. Nothing is held while it waits.
 */
import { RedisError } from '../base/errors.ts';
import { after, isLater, type Later, shaped } from '../base/later.ts';
import type { Stamp } from '../causal/record.ts';
import type { Coordinator } from '../coordinator/common/coordinator.ts';
import type { Place } from '../records/place.ts';
import type { Draft, OpenDraft } from '../replica/draft.ts';
import type { ElementKind } from '../storage/element-keys.ts';
import type { Ground } from './ground.ts';
import type { KeyElements } from './key-elements.ts';
import { noRequest, type Request, Steps } from './steps.ts';
import { type Crates, NotHere, notHere, type Taken, type Unit } from './unit.ts';
import { UnitView } from './unit-view.ts';

/** Where a unit runs: on the data of one node alone, or over a ring. */
export interface UnitGround extends Ground {
  /** Any key that can be had at once. Left out: units have to wait for theirs. */
  readonly openNow?: OpenDraft | undefined;
  /** Takes over a void run, whose changes it reverts before this turn is over. */
  readonly keepVoid?: (view: UnitView) => void;
  /** Runs `turn` once these keys are in memory; `open` may be asked for any key. */
  together<T>(places: readonly Place[], turn: (open: OpenDraft) => T): Later<T>;
  /** False: the key cannot be loaded here, which matters only if the unit really needs it. */
  readonly mayLoad?: (place: Place) => boolean;
  /** The unit begins anew after these answers, with so many keys: that takes its own time. */
  readonly awaits?: (answers: Later<void>, keyCount: number) => void;
  /** Stores what the unit has done, in the turn of the decision. */
  commit(outcome: Outcome): Later<void>;
}

/** What a unit has done, and what it was based on. */
export interface Outcome {
  readonly changed: readonly Draft[];
  readonly drafts: readonly Draft[];
  readonly flushes: ReadonlyMap<number, Stamp>;
  /** All that it has done is to take these out for its client. */
  readonly taken: readonly Taken[];
  /** See `Unit.mustComeFirst`. */
  readonly comesFirst: boolean;
}

const readOnly = {
  changed: [],
  flushes: new Map<number, Stamp>(),
  taken: [],
  comesFirst: false,
} as const;

/** Keys of one unit. */
const keysMax = 1_000_000;

/** The result of one run: the answer, or what must be waited for. */
type Turn<T> = { readonly value: Later<T> } | { readonly lacks: Later<void> };

export class UnitRun<T> {
  readonly #ground: UnitGround;
  readonly #body: (unit: Unit) => T;
  #places: readonly Place[];
  readonly #steps = new Steps();

  constructor(ground: UnitGround, places: readonly Place[], body: (unit: Unit) => T) {
    this.#ground = ground;
    this.#body = body;
    this.#places = unique(places);
  }

  start(): Later<T> {
    const { openNow } = this.#ground;
    const drafts = openNow && this.#openAll(openNow);
    if (openNow !== undefined && drafts?.length === this.#places.length) {
      return this.#outcomeOf(this.#run(openNow, drafts));
    }
    const turn = this.#ground.together(this.#places, (open) => {
      return this.#run(open, this.#openAll(open));
    });
    return after(turn, (outcome) => this.#outcomeOf(outcome));
  }

  #outcomeOf(turn: Turn<T>): Later<T> {
    return 'value' in turn ? turn.value : after(turn.lacks, () => this.start());
  }

  /** The keys that the unit is known to need, as far as they are there. */
  #openAll(open: OpenDraft): Draft[] {
    const drafts = new Array<Draft>(this.#places.length);
    let count = 0;
    for (const place of this.#places) {
      const draft = place.isElement ? undefined : open(place);
      if (draft !== undefined) drafts[count++] = draft;
    }
    return count === drafts.length ? drafts : drafts.slice(0, count);
  }

  #run(open: OpenDraft, opened: Draft[]): Turn<T> {
    const unit = new RunningUnit(this.#ground, open, opened, this.#steps);
    const { view } = unit;
    try {
      const value = this.#body(unit);
      if (unit.isVoid) throw notHere;
      if (unit.failure !== undefined) throw unit.failure;
      const { changed, flushes } = view;
      const isReader = changed.length + flushes.size === 0;
      const drafts = isReader ? view.allDrafts : view.drafts;
      const { comesFirst } = unit;
      const done = this.#ground.commit({ changed, drafts, flushes, taken: view.taken, comesFirst });
      if (!isLater(done)) {
        unit.committed();
        return { value };
      }
      if (!isReader && !unit.awaitsCommit) return { value: shaped(done, () => value) };
      return { value: this.#answerBehind(done, isReader, unit, value) };
    } catch (error) {
      // Whatever a void run ends with may come of an answer that was wrong.
      const isVoid = error instanceof NotHere || unit.isVoid;
      if (isVoid && this.#ground.keepVoid !== undefined) this.#ground.keepVoid(view);
      else view.revert(0);
      if (isVoid) return { lacks: this.#load(view.missing) };
      return { value: this.#refused(view.allDrafts, error) };
    }
  }

  /** An error tells what was read, so it waits for the same commits as an answer. */
  #refused(drafts: Outcome['drafts'], error: unknown): Later<T> {
    const done = this.#ground.commit({ ...readOnly, drafts });
    const refuse = (): T => {
      throw error;
    };
    return isLater(done) ? done.then(refuse, () => this.start()) : refuse();
  }

  #answerBehind(
    done: PromiseLike<void>,
    isReader: boolean,
    unit: RunningUnit,
    value: T,
  ): PromiseLike<T> {
    const answer = (): T => {
      unit.committed();
      return value;
    };
    // If the commit of a row that was read fails, run again: the row never existed.
    return isReader ? done.then(answer, () => this.start()) : done.then(answer);
  }

  #load(missing: readonly Place[]): Later<void> {
    const places = new Map(this.#places.map((place) => [place.id, place]));
    // All but the first are guesses.
    for (const [index, place] of missing.entries()) {
      if (index === 0 || this.#ground.mayLoad?.(place) !== false) places.set(place.id, place);
    }
    this.#places = [...places.values()];
    if (places.size > keysMax) {
      throw new RedisError(`ERR a transaction or script may use ${keysMax} keys at a time`);
    }
    const answers = this.#steps.settled();
    this.#ground.awaits?.(answers, places.size);
    return answers;
  }
}

/** More than one command of a unit ever asks for. */
const stepsMax = 2 ** 30;

/** One run of a unit. */
class RunningUnit implements Unit {
  readonly view: UnitView;
  readonly nowMs: number;
  /** Of an attempt that has emptied a database, which cannot be taken back by itself. */
  failure: unknown;
  comesFirst = false;
  readonly #steps: Steps;
  readonly #furthest: number;
  #asked = 0;
  #request: Request = noRequest;
  /** How many answers of each kind were asked for. */
  #kept: Map<string, number> | undefined;
  #committed: (() => void)[] | undefined;

  constructor(ground: UnitGround, open: OpenDraft, drafts: Draft[], steps: Steps) {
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

  once<A>(start: () => Later<A>): A {
    this.goesOn();
    return this.#steps.take(this.#nextStep(), start, this.#request);
  }

  keep<A>(kind: string, start: () => Later<A>, holds?: (kept: A) => boolean): A {
    this.#kept ??= new Map();
    const number = (this.#kept.get(kind) ?? 0) + 1;
    this.#kept.set(kind, number);
    return this.#steps.keep(`${number} ${kind}`, start, holds);
  }

  nextCommand(): void {
    this.#asked = (Math.floor(this.#asked / stepsMax) + 1) * stepsMax;
    this.#request = noRequest;
  }

  asksFor(request: Request): void {
    this.#request = request;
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

  /** Whether something has to be done once it is committed. */
  get awaitsCommit(): boolean {
    return this.#committed !== undefined;
  }

  committed(): void {
    if (this.#committed !== undefined) for (const run of this.#committed) run();
  }
}

/** Up to so many are compared with each other, which needs no text of their keys. */
const fewPlaces = 8;

function hasOwnHash({ memoryHash }: Place, at: number, places: readonly Place[]): boolean {
  return places.findIndex((other) => other.memoryHash === memoryHash) === at;
}

function unique(places: readonly Place[]): readonly Place[] {
  if (places.length <= fewPlaces && places.every(hasOwnHash)) return places;
  return [...new Map(places.map((place) => [place.id, place])).values()];
}
