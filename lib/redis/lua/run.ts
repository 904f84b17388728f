/** One run, from the inputs of the host to the reply of the script. */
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

/** By the text, because a script may catch such an error and raise it again. */
const exhausted = /(?:^|: )(?:not enough memory|(?:C )?stack overflow)$/;

export function fromBytes(list: readonly Buffer[]): Value[] {
  return list.map((bytes) => textFrom(bytes));
}

/** `name`: what messages call the script. */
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

/** An uncaught error as clients see it, without its place. */
export function messageOf({ value }: LuaError): string {
  if (!(value instanceof Table)) return `ERR ${isText(value) ? textOf(value) : shown(value)}`;
  const message = value.field('err');
  return isText(message) ? textOf(message) : 'ERR unknown error';
}

function shown(value: Value): string {
  return typeof value === 'boolean' ? `${value}` : 'nil';
}
