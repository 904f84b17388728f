/** Lua's `coroutine` library. */

import { errorPositionPrefix } from '../values/call-stack.ts';
import { Coroutine, coroutineYield } from '../values/coroutine.ts';
import { failArgument, toLuaError } from '../values/errors.ts';
import { machine } from '../values/machine.ts';
import { isStringLike, toLuaString } from '../values/numbers.ts';
import {
  all,
  LuaError,
  type LuaFunction,
  type LuaResults,
  type LuaValue,
} from '../values/value.ts';

/** The body must be a Lua function, not a library function. */
function create(body: LuaValue): Coroutine {
  const isLua =
    typeof body === 'function' && body.generator !== undefined && body !== coroutineYield;
  return isLua ? new Coroutine(body) : failArgument(1, 'Lua function expected');
}

function coroutineArgument(value: LuaValue): Coroutine {
  return value instanceof Coroutine ? value : failArgument(1, 'coroutine expected');
}

function resume(thread: Coroutine, args: LuaValue[]): LuaResults {
  const { status } = thread;
  if (status !== 'suspended') throw new LuaError(`cannot resume ${status} coroutine`);
  return thread.resume(args);
}

export const coroutineLibrary = {
  create,
  resume: (thread: LuaValue, ...args: LuaValue[]) => {
    const resumed = coroutineArgument(thread);
    try {
      return [true, ...all(resume(resumed, args))];
    } catch (error) {
      return [false, toLuaError(error).value];
    }
  },
  running: () => machine.coroutine,
  status: (thread: LuaValue) => coroutineArgument(thread).status,
  wrap: (body: LuaValue): LuaFunction => {
    const thread = create(body);
    return (...args) => {
      try {
        return resume(thread, args);
      } catch (error) {
        const { value } = toLuaError(error);
        throw new LuaError(
          isStringLike(value) ? errorPositionPrefix(1) + toLuaString(value) : value,
        );
      }
    };
  },
  yield: coroutineYield,
};
