/**
 * Produces a short counterexample for a history that is not linearizable. The history is replayed
 * in time order while every possible model state is tracked. The reply that leaves no possible
 * state is the contradiction, and the counterexample starts at the least ambiguous point shortly
 * before it.
 */
import { endOf, type Operation } from './history.ts';
import type { Model } from './search.ts';

export interface Explanation<State> {
  /** The possible model states at the start of the counterexample. */
  readonly before: readonly State[];
  /** A minimal set of operations that contradict each other, in call order. */
  readonly operations: readonly Operation[];
  /** The other operations that were in flight during the counterexample. */
  readonly context: readonly Operation[];
}

/** A possible model state, and the in-flight operations that have already taken effect in it. */
interface Case<State> {
  readonly state: State;
  readonly done: ReadonlySet<Operation>;
}

interface Moment<State> {
  readonly cases: readonly Case<State>[];
  readonly running: readonly Operation[];
}

interface Event {
  readonly atMs: number;
  readonly operation: Operation;
  readonly isCall: boolean;
}

const casesMax = 2000;
/** Maximum number of model steps to spend on shrinking a counterexample. */
const shorteningMax = 50_000;
/** Bounds on the length of a counterexample, in call and return events. */
const [storyMin, storyMax] = [16, 60];

/** Returns a counterexample, or undefined if there are too many possible states to track. */
export function explain<State>(
  history: readonly Operation[],
  model: Model<State>,
): Explanation<State> | undefined {
  const events = eventsOf(history);
  const moments: Moment<State>[] = [
    { cases: [{ state: model.initial, done: new Set() }], running: [] },
  ];
  for (const event of events) {
    const next = advance(moments.at(-1) as Moment<State>, event, model);
    if (next === undefined) return undefined;
    if (next.cases.length === 0) break;
    moments.push(next);
  }
  const last = moments.length - 1;
  const earliest = Math.max(0, last - storyMax);
  const latest = Math.max(0, last - storyMin);
  const first = earliest + beginningOf(moments.slice(earliest, latest + 1));
  const begin = moments[first] as Moment<State>;
  const story = events.slice(first, last + 1);
  let steps = 0;
  const counted: Model<State> = {
    ...model,
    after: (state, operation) => {
      steps += 1;
      return model.after(state, operation);
    },
  };
  const isBad = (certain: ReadonlySet<Operation>): boolean => {
    let moment: Moment<State> | undefined = begin;
    for (const event of story) {
      if (steps > shorteningMax) return false;
      moment = moment && advance(moment, event, counted, certain);
      if (moment?.cases.length === 0) return true;
    }
    return false;
  };
  const all = [...new Set([...begin.running, ...story.map(({ operation }) => operation)])];
  const few = fewest(all, (some) => isBad(new Set(some)));
  return {
    before: begin.cases.map(({ state }) => state),
    operations: few,
    context: all.filter((operation) => !few.includes(operation)),
  };
}

function eventsOf(history: readonly Operation[]): readonly Event[] {
  return history
    .flatMap((operation): readonly Event[] => [
      { atMs: operation.calledMs, operation, isCall: true },
      { atMs: endOf(operation), operation, isCall: false },
    ])
    .filter(({ atMs }) => Number.isFinite(atMs))
    .sort((a, b) => a.atMs - b.atMs);
}

/** Returns the index of the last frontier with the fewest possible states and pending replies. */
function beginningOf<State>(moments: readonly Moment<State>[]): number {
  const doubts = moments.map(({ cases, running }) => {
    return cases.length + running.filter(({ reply }) => reply !== undefined).length;
  });
  return doubts.lastIndexOf(Math.min(...doubts));
}

/**
 * Returns the possible states after an event, or undefined if there are too many. Operations
 * outside `certain` are treated as indeterminate: they may have had any reply, or never taken
 * effect.
 */
function advance<State>(
  { cases, running }: Moment<State>,
  { operation, isCall }: Event,
  model: Model<State>,
  certain?: ReadonlySet<Operation>,
): Moment<State> | undefined {
  if (isCall) return { cases, running: [...running, operation] };
  const isCertain = (one: Operation): boolean =>
    one.reply !== undefined && (certain === undefined || certain.has(one));
  const rest = running.filter((one) => one !== operation);
  const found = new Map<string, Case<State>>();
  const seen = new Set<string>();
  const open = [...cases];
  const textOf = ({ state, done }: Case<State>): string =>
    `${running.filter((one) => done.has(one)).map(({ id }) => id)} ${model.textOf(state)}`;
  for (const one of open) {
    const { state, done } = one;
    if (seen.size > casesMax) return undefined;
    if (done.has(operation) || !isCertain(operation)) {
      const left = { state, done: new Set([...done].filter((other) => other !== operation)) };
      found.set(textOf(left), left);
    }
    if (done.has(operation)) continue;
    for (const next of running) {
      if (done.has(next)) continue;
      const asked = isCertain(next) ? next : unanswered(next);
      for (const after of model.after(state, asked)) {
        if (after === state && !isCertain(next)) continue;
        const then = { state: after, done: new Set([...done, next]) };
        const text = textOf(then);
        if (!seen.has(text)) open.push(then);
        seen.add(text);
      }
    }
  }
  return { cases: [...found.values()], running: rest };
}

function unanswered({ reply: _, ...operation }: Operation): Operation {
  return operation;
}

/** Shrinks `all` by removing ever smaller slices, as long as the remainder satisfies `isEnough`. */
function fewest<T>(all: readonly T[], isEnough: (some: readonly T[]) => boolean): readonly T[] {
  let few = all;
  for (let size = few.length >> 1; size >= 1; ) {
    const before = few.length;
    for (let from = 0; from < few.length; ) {
      const rest = few.toSpliced(from, size);
      if (isEnough(rest)) few = rest;
      else from += size;
    }
    if (size > 1 || few.length === before) size >>= 1;
  }
  return few;
}
