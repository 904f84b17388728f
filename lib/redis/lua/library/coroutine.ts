/** Lua's `coroutine` library. */

import { position } from '../values/call-stack.ts';
import { Coroutine, pause } from '../values/coroutine.ts';
import { caught, failArgument } from '../values/failure.ts';
import { machine } from '../values/machine.ts';
import { isText, textOf } from '../values/numbers.ts';
import { all, LuaError, type LuaFunction, type Results, type Value } from '../values/value.ts';

/** The body must be a Lua function, not a library function. */
function create(body: Value): Coroutine {
  const isLua = typeof body === 'function' && body.pausing !== undefined && body !== pause;
  return isLua ? new Coroutine(body) : failArgument(1, 'Lua function expected');
}

function coroutineArgument(value: Value): Coroutine {
  return value instanceof Coroutine ? value : failArgument(1, 'coroutine expected');
}

function resume(thread: Coroutine, args: Value[]): Results {
  const { status } = thread;
  if (status !== 'suspended') throw new LuaError(`cannot resume ${status} coroutine`);
  return thread.resume(args);
}

export const coroutine = {
  create,
  resume: (thread: Value, ...args: Value[]) => {
    const resumed = coroutineArgument(thread);
    try {
      return [true, ...all(resume(resumed, args))];
    } catch (error) {
      return [false, caught(error).value];
    }
  },
  running: () => machine.coroutine,
  status: (thread: Value) => coroutineArgument(thread).status,
  wrap: (body: Value): LuaFunction => {
    const thread = create(body);
    return (...args) => {
      try {
        return resume(thread, args);
      } catch (error) {
        const { value } = caught(error);
        throw new LuaError(isText(value) ? position(1) + textOf(value) : value);
      }
    };
  },
  yield: pause,
};
