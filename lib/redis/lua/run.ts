/** Executes a compiled script and converts its result or error to a reply. */
import type { ScriptReply, ScriptRun } from './host.ts';
import { resetJson } from './library/json.ts';
import { errorOf, ReplyMaker, utf8Of } from './replies.ts';
import { openSession } from './session.ts';
import type { Chunk } from './values/chunk.ts';
import { caught } from './values/failure.ts';
import { textFrom } from './values/latin1.ts';
import { machine } from './values/machine.ts';
import { isText, textOf } from './values/numbers.ts';
import type { LuaError } from './values/value.ts';
import { first, type Results, Table, type Value } from './values/value.ts';

/** These errors are recognized by their text, because a script may catch and re-raise them. */
const exhausted = /(?:^|: )(?:not enough memory|(?:C )?stack overflow)$/;

export function fromBytes(list: readonly Buffer[]): Value[] {
  return list.map((bytes) => textFrom(bytes));
}

/** `name` identifies the script in error messages. */
export function evaluate(
  chunk: Chunk,
  name: string,
  run: ScriptRun,
  main: () => Results,
): ScriptReply {
  const session = openSession(run);
  machine.start(chunk, run, () => run.checkpoint());
  resetJson();
  try {
    const value = first(main());
    return new ReplyMaker(session.protocol).make(value);
  } catch (thrown) {
    const error = caught(thrown);
    const place = error.origin === undefined ? '' : ` script: ${name}, on ${error.origin}.`;
    const text = utf8Of(messageOf(error)) + place;
    const mayBeLimit = machine.wasExhausted && typeof error.value === 'string';
    if (mayBeLimit && exhausted.test(error.value)) run.exhausted?.(text);
    return errorOf(error.value, text);
  }
}

/** Formats an uncaught error for the client, without its source location. */
export function messageOf({ value }: LuaError): string {
  if (!(value instanceof Table)) return `ERR ${isText(value) ? textOf(value) : shown(value)}`;
  const message = value.field('err');
  return isText(message) ? textOf(message) : 'ERR unknown error';
}

function shown(value: Value): string {
  return typeof value === 'boolean' ? `${value}` : 'nil';
}
