/**
 * Searches for a linearization of a history: a sequential order that produces the recorded replies,
 * with each operation taking effect between its call and its return. This is Wing and Gong's
 * algorithm (1993): pick an operation that no remaining operation precedes, apply it to the model,
 * and continue or backtrack. Each combination of applied operations and model state is visited only
 * once (Lowe, "Testing for linearizability", 2017).
 *
 * An operation without a reply may be omitted, or take effect at any point before its return time,
 * if it has one.
 */
import { type Operation, returnTimeOf } from './history.ts';

export interface Model<State> {
  readonly initial: State;
  /** Returns a canonical representation: equal states produce equal strings. */
  textOf(state: State): string;
  /** Returns the states that can result from the operation, given its recorded reply. */
  after(state: State, operation: Operation): readonly State[];
  /** True if the operation's reply reveals whether it changed the state. */
  replyRevealsChange(operation: Operation): boolean;
}

export type Verdict = 'linearizable' | 'contradictory' | 'undecided';

interface Step<State> {
  /** Index of the operation. */
  readonly at: number;
  readonly state: State;
}

interface Frame<State> {
  readonly taken: number;
  /**
   * Latest call time of any applied operation. Operations that returned earlier can no longer be
   * applied.
   */
  readonly latestCallMs: number;
  /** Index of the first operation that can still be applied. */
  readonly first: number;
  readonly steps: readonly Step<State>[];
  next: number;
}

const defaultMaxSteps = 200_000;

/** Returns `undecided` if the search reaches its step limit. */
export function searchLinearization<State>(
  history: readonly Operation[],
  model: Model<State>,
  maxSteps = defaultMaxSteps,
): Verdict {
  return new Search(history, model).run(maxSteps);
}

class Search<State> {
  readonly #operations: readonly Operation[];
  readonly #model: Model<State>;
  readonly #isDone: boolean[];
  readonly #visited = new Set<string>();
  /** Number of operations that have a reply and have not been applied yet. */
  #remaining: number;

  constructor(history: readonly Operation[], model: Model<State>) {
    this.#operations = history.toSorted((a, b) => a.calledMs - b.calledMs);
    this.#model = model;
    this.#isDone = this.#operations.map(() => false);
    this.#remaining = history.filter(hasReply).length;
  }

  run(maxSteps: number): Verdict {
    const frames = [this.#frame(-1, this.#model.initial, Number.NEGATIVE_INFINITY, 0)];
    for (let steps = 0; this.#remaining > 0; steps += 1) {
      if (steps === maxSteps) return 'undecided';
      const top = frames.at(-1);
      if (top === undefined) return 'contradictory';
      const step = top.steps[top.next];
      top.next += 1;
      if (step === undefined) {
        frames.pop();
        if (top.taken >= 0) this.#mark(top.taken, false);
        continue;
      }
      this.#mark(step.at, true);
      const calledMs = this.#operations[step.at]?.calledMs ?? 0;
      const latestCallMs = Math.max(top.latestCallMs, calledMs);
      const first = this.#firstPending(top.first, latestCallMs);
      if (this.#isNew(step.state, first, latestCallMs)) {
        frames.push(this.#frame(step.at, step.state, latestCallMs, first));
      } else this.#mark(step.at, false);
    }
    return 'linearizable';
  }

  #mark(at: number, isDone: boolean): void {
    this.#isDone[at] = isDone;
    const operation = this.#operations[at];
    if (operation !== undefined && hasReply(operation)) this.#remaining += isDone ? -1 : 1;
  }

  #frame(taken: number, state: State, latestCallMs: number, first: number): Frame<State> {
    return { taken, latestCallMs, first, steps: this.#steps(state, latestCallMs, first), next: 0 };
  }

  /** Returns the operations that can be applied next, each with its resulting state. */
  #steps(state: State, latestCallMs: number, first: number): readonly Step<State>[] {
    const [certain, indeterminate]: [Step<State>[], Step<State>[]] = [[], []];
    let soonestEndMs = Number.POSITIVE_INFINITY;
    let mustEndMs = Number.POSITIVE_INFINITY;
    const candidates: number[] = [];
    for (let at = first; at < this.#operations.length; at += 1) {
      const operation = this.#operations[at];
      if (operation === undefined || operation.calledMs > mustEndMs) break;
      if (!this.#isPending(at, latestCallMs)) continue;
      const endMs = returnTimeOf(operation);
      soonestEndMs = Math.min(soonestEndMs, endMs);
      if (hasReply(operation)) mustEndMs = Math.min(mustEndMs, endMs);
      candidates.push(at);
    }
    for (const at of candidates) {
      const operation = this.#operations[at];
      if (operation === undefined || operation.calledMs > mustEndMs) break;
      const states = this.#model.after(state, operation);
      const changesNothing = states.length === 1 && states[0] === state;
      if (hasReply(operation)) {
        // A read-only operation that nothing must precede can be applied now, without branching.
        const mayBeFirst =
          operation.calledMs < soonestEndMs && this.#model.replyRevealsChange(operation);
        if (changesNothing && mayBeFirst) return [{ at, state }];
        for (const next of states) certain.push({ at, state: next });
      } else if (!changesNothing) {
        for (const next of states) indeterminate.push({ at, state: next });
      }
    }
    return [...certain, ...indeterminate];
  }

  #isPending(at: number, latestCallMs: number): boolean {
    const operation = this.#operations[at];
    return operation !== undefined && !this.#isDone[at] && returnTimeOf(operation) > latestCallMs;
  }

  #firstPending(from: number, latestCallMs: number): number {
    let first = from;
    while (first < this.#operations.length && !this.#isPending(first, latestCallMs)) first += 1;
    return first;
  }

  /**
   * Marks a search position as visited; returns false if it already was. The set of applied
   * operations is identified by its latest call time and the earlier operations that are still
   * pending.
   */
  #isNew(state: State, first: number, latestCallMs: number): boolean {
    const open: number[] = [];
    for (let at = first; at < this.#operations.length; at += 1) {
      if ((this.#operations[at]?.calledMs ?? 0) > latestCallMs) break;
      if (this.#isPending(at, latestCallMs)) open.push(at);
    }
    const position = `${latestCallMs} ${open.join()} ${this.#model.textOf(state)}`;
    if (this.#visited.has(position)) return false;
    this.#visited.add(position);
    return true;
  }
}

function hasReply({ reply }: Operation): boolean {
  return reply !== undefined;
}
