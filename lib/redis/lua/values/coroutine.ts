/**
 * Lua coroutines. If a chunk mentions coroutines, its functions are compiled as generators and
 * their calls as `yield*`, so a yield propagates up to `resume`. When called from a library or as a
 * metamethod, such a function runs to completion and must not yield. Lua 5.1 has the same
 * restriction.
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
/** Stack cost of `resume` itself, in words. */
const wordsPerResume = 100;
/** Maximum depth of coroutines resuming one another. */
const nestedMax = 200;

/**
 * Wraps a compiled generator as a Lua function. A direct call runs it to completion with yielding
 * disabled.
 */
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

/** An iterator that has already finished with the given result. */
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

/** Starts a call from a function that can yield. Returns an iterator for `yield*`. */
export function started(callee: LuaFunction, args: Value[]): Pausing {
  if (callee.pausing !== undefined) return callee.pausing(...args);
  const { depth } = machine;
  machine.passed = args.length;
  enter(args.length);
  const results = callee(...args);
  machine.depth = depth;
  return new Ended(results);
}

/** Like `started`, but the last argument expands to multiple values. */
export function startedSpread(callee: LuaFunction, args: Value[], rest: Results): Pausing {
  for (const value of all(rest)) args.push(value);
  return started(callee, args);
}

function failPause(): never {
  throw new LuaError('attempt to yield across metamethod/C-call boundary');
}

/** Implements coroutine.yield. */
export const pause: LuaFunction = () => failPause();
pause.pausing = function* (...args) {
  return machine.mayPause ? yield args : failPause();
};

/** Do not rename: `call-stack.ts` finds this frame by name. */
function continueCoroutine(steps: Pausing, args: Value[]): IteratorResult<Results, Results> {
  return steps.next(args);
}

export class Coroutine extends Thread {
  status: Thread['status'] = 'suspended';
  readonly #body: LuaFunction;
  #steps: Pausing | undefined;
  /** Stack words used by the suspended frames, charged again on each resume. */
  #words = 0;

  constructor(body: LuaFunction) {
    super();
    this.#body = body;
  }

  /**
   * Runs the coroutine until it yields or returns, and returns those values. Errors propagate to
   * the caller.
   */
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
