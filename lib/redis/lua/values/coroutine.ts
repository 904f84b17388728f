/**
 * Lua coroutines. If a chunk mentions coroutines, its functions are compiled as generators and
 * their calls as `yield*`, so a yield propagates up to `resume`. When called from a library or as a
 * metamethod, such a function runs to completion and must not yield. Lua 5.1 has the same
 * restriction.
 */
import { reserveStack } from './call.ts';
import { machine, markExhausted, spendFuel, Thread } from './machine.ts';
import {
  all,
  LuaError,
  type LuaFunction,
  type LuaGenerator,
  type LuaResults,
  type LuaValue,
  none,
} from './value.ts';

const stepsPerResume = 20;
/** Stack cost of `resume` itself, in words. */
const wordsPerResume = 100;
/** Maximum depth of coroutines resuming one another. */
const maxNesting = 200;

/**
 * Wraps a compiled generator as a Lua function. A direct call runs it to completion with yielding
 * disabled.
 */
export function wrapGenerator(pausing: NonNullable<LuaFunction['generator']>): LuaFunction {
  const run: LuaFunction = (...args) => {
    const { mayPause } = machine;
    machine.mayPause = false;
    try {
      return pausing(...args).next().value;
    } finally {
      machine.mayPause = mayPause;
    }
  };
  run.generator = pausing;
  return run;
}

/** An iterator that has already finished with the given result. */
class CompletedCall implements LuaGenerator {
  readonly #value: LuaResults;

  constructor(value: LuaResults) {
    this.#value = value;
  }

  next(): IteratorReturnResult<LuaResults> {
    return { done: true, value: this.#value };
  }

  [Symbol.iterator](): this {
    return this;
  }
}

/** Starts a call from a function that can yield. Returns an iterator for `yield*`. */
export function started(callee: LuaFunction, args: LuaValue[]): LuaGenerator {
  if (callee.generator !== undefined) return callee.generator(...args);
  const { depth } = machine;
  machine.lastArgCount = args.length;
  reserveStack(args.length);
  const results = callee(...args);
  machine.depth = depth;
  return new CompletedCall(results);
}

/** Like `started`, but the last argument expands to multiple values. */
export function startedSpread(
  callee: LuaFunction,
  args: LuaValue[],
  rest: LuaResults,
): LuaGenerator {
  for (const value of all(rest)) args.push(value);
  return started(callee, args);
}

function failYield(): never {
  throw new LuaError('attempt to yield across metamethod/C-call boundary');
}

/** Implements coroutine.yield. */
export const coroutineYield: LuaFunction = () => failYield();
coroutineYield.generator = function* (...args) {
  return machine.mayPause && machine.coroutine !== undefined ? yield args : failYield();
};

/** Do not rename: `call-stack.ts` finds this frame by name. */
function continueCoroutine(
  iterator: LuaGenerator,
  args: LuaValue[],
): IteratorResult<LuaResults, LuaResults> {
  return iterator.next(args);
}

export class Coroutine extends Thread {
  status: Thread['status'] = 'suspended';
  readonly #body: LuaFunction;
  #iterator: LuaGenerator | undefined;
  /** Stack words used by the suspended frames, charged again on each resume. */
  #stackWords = 0;

  constructor(body: LuaFunction) {
    super();
    this.#body = body;
  }

  /**
   * Runs the coroutine until it yields or returns, and returns those values. Errors propagate to
   * the caller.
   */
  resume(args: LuaValue[]): LuaResults {
    const { coroutine, mayPause, depth, nested } = machine;
    if (nested >= maxNesting) throw new LuaError(markExhausted('C stack overflow'));
    spendFuel(stepsPerResume + this.#stackWords);
    reserveStack(wordsPerResume + this.#stackWords);
    if (coroutine !== undefined) coroutine.status = 'normal';
    Object.assign(machine, { coroutine: this, mayPause: true, nested: nested + 1 });
    this.status = 'running';
    let isDone = true;
    try {
      this.#iterator ??= this.#body.generator?.(...args) ?? new CompletedCall(none);
      const { done = false, value } = continueCoroutine(this.#iterator, args);
      isDone = done;
      this.#stackWords = machine.depth - depth - wordsPerResume;
      return value;
    } finally {
      this.status = isDone ? 'dead' : 'suspended';
      if (coroutine !== undefined) coroutine.status = 'running';
      Object.assign(machine, { coroutine, mayPause, depth, nested });
    }
  }
}
