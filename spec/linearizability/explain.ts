/**
 * Produces a short counterexample for a history that is not linearizable. The history is replayed
 * in time order while every possible model state is tracked. The reply that leaves no possible
 * state is the contradiction, and the counterexample starts at the least ambiguous point shortly
 * before it.
 */
import { type Operation, returnTimeOf } from './history.ts';
import type { Model } from './search.ts';

export interface Counterexample<State> {
  /** The possible model states at the start of the counterexample. */
  readonly before: readonly State[];
  /** A minimal set of operations that contradict each other, in call order. */
  readonly operations: readonly Operation[];
  /** The other operations that were in flight during the counterexample. */
  readonly context: readonly Operation[];
}

/** A possible model state, and the in-flight operations that have already taken effect in it. */
interface Candidate<State> {
  readonly state: State;
  readonly done: ReadonlySet<Operation>;
}

interface Frontier<State> {
  readonly candidates: readonly Candidate<State>[];
  readonly running: readonly Operation[];
}

interface Event {
  readonly atMs: number;
  readonly operation: Operation;
  readonly isCall: boolean;
}

const maxCandidates = 2000;
/** Maximum number of model steps to spend on shrinking a counterexample. */
const maxShrinkSteps = 50_000;
/** Bounds on the length of a counterexample, in call and return events. */
const [minWindowEvents, maxWindowEvents] = [16, 60];

/** Returns a counterexample, or undefined if there are too many possible states to track. */
export function findCounterexample<State>(
  history: readonly Operation[],
  model: Model<State>,
): Counterexample<State> | undefined {
  const events = eventsOf(history);
  const frontiers: Frontier<State>[] = [
    { candidates: [{ state: model.initial, done: new Set() }], running: [] },
  ];
  for (const event of events) {
    const next = advance(frontiers.at(-1) as Frontier<State>, event, model);
    if (next === undefined) return undefined;
    if (next.candidates.length === 0) break;
    frontiers.push(next);
  }
  const last = frontiers.length - 1;
  const earliest = Math.max(0, last - maxWindowEvents);
  const latest = Math.max(0, last - minWindowEvents);
  const first = earliest + leastAmbiguousIndex(frontiers.slice(earliest, latest + 1));
  const begin = frontiers[first] as Frontier<State>;
  const windowEvents = events.slice(first, last + 1);
  let steps = 0;
  const counted: Model<State> = {
    ...model,
    after: (state, operation) => {
      steps += 1;
      return model.after(state, operation);
    },
  };
  const isContradictory = (certain: ReadonlySet<Operation>): boolean => {
    let frontier: Frontier<State> | undefined = begin;
    for (const event of windowEvents) {
      if (steps > maxShrinkSteps) return false;
      frontier = frontier && advance(frontier, event, counted, certain);
      if (frontier?.candidates.length === 0) return true;
    }
    return false;
  };
  const all = [...new Set([...begin.running, ...windowEvents.map(({ operation }) => operation)])];
  const minimal = minimize(all, (some) => isContradictory(new Set(some)));
  return {
    before: begin.candidates.map(({ state }) => state),
    operations: minimal,
    context: all.filter((operation) => !minimal.includes(operation)),
  };
}

function eventsOf(history: readonly Operation[]): readonly Event[] {
  return history
    .flatMap((operation): readonly Event[] => [
      { atMs: operation.calledMs, operation, isCall: true },
      { atMs: returnTimeOf(operation), operation, isCall: false },
    ])
    .filter(({ atMs }) => Number.isFinite(atMs))
    .sort((a, b) => a.atMs - b.atMs);
}

/** Returns the index of the last frontier with the fewest possible states and pending replies. */
function leastAmbiguousIndex<State>(frontiers: readonly Frontier<State>[]): number {
  const ambiguity = frontiers.map(({ candidates, running }) => {
    return candidates.length + running.filter(({ reply }) => reply !== undefined).length;
  });
  return ambiguity.lastIndexOf(Math.min(...ambiguity));
}

/**
 * Returns the possible states after an event, or undefined if there are too many. Operations
 * outside `certain` are treated as indeterminate: they may have had any reply, or never taken
 * effect.
 */
function advance<State>(
  { candidates, running }: Frontier<State>,
  { operation, isCall }: Event,
  model: Model<State>,
  certain?: ReadonlySet<Operation>,
): Frontier<State> | undefined {
  if (isCall) return { candidates, running: [...running, operation] };
  const isCertain = (one: Operation): boolean =>
    one.reply !== undefined && (certain === undefined || certain.has(one));
  const rest = running.filter((one) => one !== operation);
  const found = new Map<string, Candidate<State>>();
  const seen = new Set<string>();
  const open = [...candidates];
  const textOf = ({ state, done }: Candidate<State>): string =>
    `${running.filter((one) => done.has(one)).map(({ id }) => id)} ${model.textOf(state)}`;
  for (const one of open) {
    const { state, done } = one;
    if (seen.size > maxCandidates) return undefined;
    if (done.has(operation) || !isCertain(operation)) {
      const left = { state, done: new Set([...done].filter((other) => other !== operation)) };
      found.set(textOf(left), left);
    }
    if (done.has(operation)) continue;
    for (const next of running) {
      if (done.has(next)) continue;
      const asked = isCertain(next) ? next : withoutReply(next);
      for (const after of model.after(state, asked)) {
        if (after === state && !isCertain(next)) continue;
        const then = { state: after, done: new Set([...done, next]) };
        const text = textOf(then);
        if (!seen.has(text)) open.push(then);
        seen.add(text);
      }
    }
  }
  return { candidates: [...found.values()], running: rest };
}

function withoutReply({ reply: _, ...operation }: Operation): Operation {
  return operation;
}

/** Shrinks `all` by removing ever smaller slices, as long as the remainder satisfies `isEnough`. */
function minimize<T>(all: readonly T[], isEnough: (some: readonly T[]) => boolean): readonly T[] {
  let minimal = all;
  for (let size = minimal.length >> 1; size >= 1;) {
    const before = minimal.length;
    for (let from = 0; from < minimal.length;) {
      const rest = minimal.toSpliced(from, size);
      if (isEnough(rest)) minimal = rest;
      else from += size;
    }
    if (size > 1 || minimal.length === before) size >>= 1;
  }
  return minimal;
}
