/**
 * Drives a transaction: loads its keys, runs its body in a single tick and commits. If the body
 * needs data that is not loaded, it is rerun from the start. No locks are held between attempts.
 */
import { RedisError } from '../../base/errors.ts';
import { andThen, isPromise, type MaybePromise, mapResult } from '../../base/later.ts';
import type { Timestamp } from '../../model/causal/stamp-clock.ts';
import type { RecordKey } from '../../storage/records/place.ts';
import type { OpenStagedRecord, StagedRecord } from '../../storage/replica/draft.ts';
import type { Ground } from './ground.ts';
import type { Taken } from './key-elements.ts';
import { RunningUnit } from './running-unit.ts';
import { Steps } from './steps.ts';
import { NotHere, notHere, type Unit } from './unit.ts';
import type { UnitView } from './unit-view.ts';

/** A single-node or ring backend that can also load and commit records. */
export interface UnitGround extends Ground {
  /**
   * Opens any key that is available synchronously. Undefined if transactions must wait for their
   * keys.
   */
  readonly openNow?: OpenStagedRecord | undefined;
  /** Whether summaries may stand in for evicted collections. Cleared once they are not enough. */
  usesSummaries?: boolean;
  /** Retains the changes of a speculative run, and reverts them before the end of the tick. */
  readonly keepVoid?: (view: UnitView) => void;
  /** Calls `execute` once these keys are in memory. `open` may be called for any key. */
  together<T>(places: readonly RecordKey[], turn: (open: OpenStagedRecord) => T): MaybePromise<T>;
  /**
   * False if the key cannot be loaded on this node. That is an error only if the transaction really
   * needs it.
   */
  readonly mayLoad?: (place: RecordKey) => boolean;
  /**
   * Reports that the transaction will rerun with `keyCount` keys after `steps` settles, so that its
   * deadline can be extended.
   */
  readonly awaits?: (answers: MaybePromise<void>, keyCount: number) => void;
  /** Commits the transaction. Called in the tick in which it executed. */
  commit(outcome: Outcome): MaybePromise<void>;
}

/** The write set and read set of an executed transaction. */
export interface Outcome {
  readonly changed: readonly StagedRecord[];
  readonly drafts: readonly StagedRecord[];
  readonly flushes: ReadonlyMap<number, Timestamp>;
  /** The popped elements, if the transaction did nothing but pop. */
  readonly taken: readonly Taken[];
  /** See `Transaction.failOnStall`. */
  readonly comesFirst: boolean;
}

const readOnly = {
  changed: [],
  flushes: new Map<number, Timestamp>(),
  taken: [],
  comesFirst: false,
} as const;

/** Maximum number of keys in one transaction. */
const keysMax = 1_000_000;
/** With summaries each element lookup can cost a rerun. After this many, load the collections. */
const summaryRerunsMax = 8;

/** The result of one attempt: the reply, or the load to wait for before the next attempt. */
type Turn<T> = { readonly value: MaybePromise<T> } | { readonly lacks: MaybePromise<void> };

export class UnitRun<T> {
  readonly #ground: UnitGround;
  readonly #body: (unit: Unit) => T;
  #places: readonly RecordKey[];
  readonly #steps = new Steps();
  #reruns = 0;

  constructor(ground: UnitGround, places: readonly RecordKey[], body: (unit: Unit) => T) {
    this.#ground = ground;
    this.#body = body;
    this.#places = unique(places);
  }

  start(): MaybePromise<T> {
    const { openNow } = this.#ground;
    const drafts = openNow && this.#openAll(openNow);
    if (openNow !== undefined && drafts?.length === this.#places.length) {
      return this.#outcomeOf(this.#run(openNow, drafts));
    }
    const turn = this.#ground.together(this.#places, (open) => {
      return this.#run(open, this.#openAll(open));
    });
    return andThen(turn, (outcome) => this.#outcomeOf(outcome));
  }

  #outcomeOf(turn: Turn<T>): MaybePromise<T> {
    return 'value' in turn ? turn.value : andThen(turn.lacks, () => this.start());
  }

  /** Opens those of the transaction's known keys that are in memory. */
  #openAll(open: OpenStagedRecord): StagedRecord[] {
    const drafts = new Array<StagedRecord>(this.#places.length);
    let count = 0;
    for (const place of this.#places) {
      const draft = place.isElement ? undefined : open(place);
      if (draft !== undefined) drafts[count++] = draft;
    }
    return count === drafts.length ? drafts : drafts.slice(0, count);
  }

  #run(open: OpenStagedRecord, opened: StagedRecord[]): Turn<T> {
    const unit = new RunningUnit(this.#ground, open, opened, this.#steps);
    const { view } = unit;
    try {
      const value = this.#body(unit);
      if (unit.isVoid) throw notHere;
      unit.counts();
      if (unit.failure !== undefined) throw unit.failure;
      view.written.check();
      const { changed, flushes } = view;
      const isReader = changed.length + flushes.size === 0;
      const drafts = isReader ? view.allDrafts : view.drafts;
      const { comesFirst } = unit;
      const done = this.#ground.commit({ changed, drafts, flushes, taken: view.taken, comesFirst });
      if (!isPromise(done)) {
        unit.committed();
        return { value };
      }
      if (!isReader && !unit.awaitsCommit) return { value: mapResult(done, () => value) };
      return { value: this.#answerBehind(done, isReader, unit, value) };
    } catch (error) {
      // Ignore errors from a speculative run, since they may result from guessed values.
      const isVoid = error instanceof NotHere || unit.isVoid;
      if (isVoid && this.#ground.keepVoid !== undefined) this.#ground.keepVoid(view);
      else view.revert(0);
      if (isVoid) return { lacks: this.#load(unit) };
      unit.counts();
      return { value: this.#refused(view.allDrafts, error) };
    }
  }

  /**
   * An error reveals the data that was read, so it waits for the same commits as a normal reply.
   */
  #refused(drafts: Outcome['drafts'], error: unknown): MaybePromise<T> {
    const done = this.#ground.commit({ ...readOnly, drafts });
    const refuse = (): T => {
      throw error;
    };
    return isPromise(done) ? done.then(refuse, () => this.start()) : refuse();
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

  #load({ view, soundAt, soundRequest }: RunningUnit): MaybePromise<void> {
    const { missing, drafts, needsFullCollections } = view;
    if (missing.length > 0) this.#steps.noteLack(soundAt, soundRequest);
    const places = new Map(this.#places.map((place) => [place.id, place]));
    // Loading may evict keys that were cached, so from the second rerun on, load those as well.
    const wanted =
      this.#reruns > 0 ? [...missing, ...drafts.map(({ recordKey: place }) => place)] : missing;
    this.#reruns += 1;
    if (needsFullCollections || this.#reruns > summaryRerunsMax) this.#ground.usesSummaries = false;
    // Only the first missing key is certainly needed. The others were found speculatively.
    for (const place of wanted) {
      const isSure = place === missing[0];
      if (isSure || this.#ground.mayLoad?.(place) !== false) places.set(place.id, place);
    }
    this.#places = [...places.values()];
    if (places.size > keysMax) {
      throw new RedisError(`ERR a transaction or script may use at most ${keysMax} keys`);
    }
    const answers = this.#steps.settled();
    this.#ground.awaits?.(answers, places.size);
    return answers;
  }
}

/** Up to this many keys are checked for duplicates pairwise, which avoids building string ids. */
const fewPlaces = 8;

function hasOwnHash({ memoryHash }: RecordKey, at: number, places: readonly RecordKey[]): boolean {
  return places.findIndex((other) => other.memoryHash === memoryHash) === at;
}

function unique(places: readonly RecordKey[]): readonly RecordKey[] {
  if (places.length <= fewPlaces && places.every(hasOwnHash)) return places;
  return [...new Map(places.map((place) => [place.id, place])).values()];
}
