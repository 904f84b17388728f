/** Executes a compiled script and converts its result or error to a reply. */
import type { ResumableRun, ScriptReply, ScriptRun } from './host.ts';
import { resetJsonSettings } from './library/json.ts';
import { decodeLuaString, ScriptReplyBuilder, toScriptErrorReply } from './replies.ts';
import { currentScriptSession, openScriptSession, type ScriptSession } from './session.ts';
import type { LuaChunk } from './values/chunk.ts';
import { toLuaError } from './values/errors.ts';
import { bytesToLuaString } from './values/latin1.ts';
import { machine } from './values/machine.ts';
import { isStringLike, toLuaString } from './values/numbers.ts';
import type { LuaError } from './values/value.ts';
import { first, type LuaGenerator, type LuaResults, type LuaValue, Table } from './values/value.ts';

/** These errors are recognized by their text, because a script may catch and re-raise them. */
const resourceErrorPattern = /(?:^|: )(?:not enough memory|(?:C )?stack overflow)$/;

export function toLuaStrings(list: readonly Buffer[]): LuaValue[] {
  return list.map((bytes) => bytesToLuaString(bytes));
}

/** `name` identifies the script in error messages. */
export function runLuaChunk(
  chunk: LuaChunk,
  name: string,
  run: ScriptRun,
  main: () => LuaResults,
): ScriptReply {
  const session = openScriptSession(run);
  machine.start(chunk, run, () => run.checkLimits());
  resetJsonSettings();
  try {
    const value = first(main());
    return new ScriptReplyBuilder(session.protocol).build(value);
  } catch (thrown) {
    return toErrorReply(thrown, name, run);
  }
}

export class ResumableLuaRun implements ResumableRun {
  isDisturbed = false;
  readonly #chunk: LuaChunk;
  readonly #name: string;
  readonly #begin: (run: ScriptRun) => LuaGenerator;
  #suspended: { steps: LuaGenerator; state: typeof machine; session: ScriptSession } | undefined;

  /** The chunk must have been compiled with `canYield`. */
  constructor(chunk: LuaChunk, name: string, begin: (run: ScriptRun) => LuaGenerator) {
    this.#chunk = chunk;
    this.#name = name;
    this.#begin = begin;
  }

  resume(run: ScriptRun, shouldSuspend: () => boolean): ScriptReply | undefined {
    const suspended = this.#suspended;
    const checkLimits = (): void => {
      run.checkLimits();
      machine.wantsSuspension = shouldSuspend();
    };
    this.isDisturbed ||= suspended !== undefined && suspended.session !== currentScriptSession();
    const session = openScriptSession(run);
    if (suspended === undefined) {
      machine.start(this.#chunk, run, checkLimits);
      resetJsonSettings();
    } else {
      const { state } = suspended;
      Object.assign(machine, state, { checkLimits, seedSource: run, wantsSuspension: false });
      session.protocol = suspended.session.protocol;
    }
    try {
      const steps = suspended?.steps ?? this.#begin(run);
      machine.mayPause = true;
      const { done, value } = steps.next([]);
      if (done) return new ScriptReplyBuilder(session.protocol).build(first(value));
      this.#suspended = { steps, state: Object.assign(Object.create(null), machine), session };
      return undefined;
    } catch (thrown) {
      return toErrorReply(thrown, this.#name, run);
    }
  }
}

/** Rethrows anything but an error of the script. */
function toErrorReply(thrown: unknown, name: string, run: ScriptRun): ScriptReply {
  const error = toLuaError(thrown);
  const location = error.origin === undefined ? '' : ` script: ${name}, on ${error.origin}.`;
  const text = decodeLuaString(formatLuaError(error)) + location;
  const mayBeLimit = machine.wasExhausted && typeof error.value === 'string';
  if (mayBeLimit && resourceErrorPattern.test(error.value)) run.onResourceExhausted?.(text);
  return toScriptErrorReply(error.value, text);
}

/** Formats an uncaught error for the client, without its source location. */
export function formatLuaError({ value }: LuaError): string {
  if (!(value instanceof Table))
    return `ERR ${isStringLike(value) ? toLuaString(value) : formatValue(value)}`;
  const message = value.field('err');
  return isStringLike(message) ? toLuaString(message) : 'ERR unknown error';
}

function formatValue(value: LuaValue): string {
  return typeof value === 'boolean' ? `${value}` : 'nil';
}
