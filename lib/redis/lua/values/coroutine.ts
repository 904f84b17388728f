/**
 * Functions that can pause. Where a chunk names coroutines, its functions are generators: a call in
 * their code is a `yield*`, so a pause goes through all of them up to `resume`. Called in any other
 * way, by a library or for a metamethod, such a function runs to its end, and must not pause
 * on the way: Lua 5.1 has the same limit.
 */
import { enter } from './call.ts';
import { exhausted, machine, spend, Thread } from './machine.ts';
import {
  all,
  LuaError,
  type LuaFunction,
  none,
  type Pausing,
  type Results,
  type Value,
} from './value.ts';

const stepsPerResume = 20;
/** Words of stack for `resume` itself. */
const wordsPerResume = 100;
/** Coroutines that resume one another. */
const nestedMax = 200;

/** A function of a script, from its generator. */
export function pausable(pausing: NonNullable<LuaFunction['pausing']>): LuaFunction {
  const run: LuaFunction = (...args) => {
    const { mayPause } = machine;
    machine.mayPause = false;
    try {
      return pausing(...args).next().value;
    } finally {
      machine.mayPause = mayPause;
    }
  };
  run.pausing = pausing;
  return run;
}

/** What has ended already. */
class Ended implements Pausing {
  readonly #value: Results;

  constructor(value: Results) {
    this.#value = value;
  }

  next(): IteratorReturnResult<Results> {
    return { done: true, value: this.#value };
  }

  [Symbol.iterator](): this {
    return this;
  }
}

/** A call in the code of a function that can pause. */
export function started(callee: LuaFunction, args: Value[]): Pausing {
  if (callee.pausing !== undefined) return callee.pausing(...args);
  const { depth } = machine;
  machine.passed = args.length;
  enter(args.length);
  const results = callee(...args);
  machine.depth = depth;
  return new Ended(results);
}

/** As `started`; the last argument is all that an expression gives. */
export function startedSpread(callee: LuaFunction, args: Value[], rest: Results): Pausing {
  for (const value of all(rest)) args.push(value);
  return started(callee, args);
}

function failPause(): never {
  throw new LuaError('attempt to yield across metamethod/C-call boundary');
}

/** coroutine.yield */
export const pause: LuaFunction = () => failPause();
pause.pausing = function* (...args) {
  return machine.mayPause ? yield args : failPause();
};

/** The name counts: see `failure.ts`. */
function continueCoroutine(steps: Pausing, args: Value[]): IteratorResult<Results, Results> {
  return steps.next(args);
}

export class Coroutine extends Thread {
  status: Thread['status'] = 'suspended';
  readonly #body: LuaFunction;
  #steps: Pausing | undefined;
  /** Words of stack that its functions take when it runs. */
  #words = 0;

  constructor(body: LuaFunction) {
    super();
    this.#body = body;
  }

  /** What it gives when it pauses or ends; throws what its body throws. */
  resume(args: Value[]): Results {
    const { coroutine, mayPause, depth, nested } = machine;
    if (nested >= nestedMax) throw new LuaError(exhausted('C stack overflow'));
    spend(stepsPerResume + this.#words);
    enter(wordsPerResume + this.#words);
    if (coroutine !== undefined) coroutine.status = 'normal';
    Object.assign(machine, { coroutine: this, mayPause: true, nested: nested + 1 });
    this.status = 'running';
    let isOver = true;
    try {
      this.#steps ??= this.#body.pausing?.(...args) ?? new Ended(none);
      const { done = false, value } = continueCoroutine(this.#steps, args);
      isOver = done;
      this.#words = machine.depth - depth - wordsPerResume;
      return value;
    } finally {
      this.status = isOver ? 'dead' : 'suspended';
      if (coroutine !== undefined) coroutine.status = 'running';
      Object.assign(machine, { coroutine, mayPause, depth, nested });
    }
  }
}
