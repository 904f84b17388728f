/** The `redis` library that scripts use to call commands. */
import { formatDouble } from '../../base/double-text.ts';
import { single } from './compiler/constants.ts';
import type { CommandReply } from './host.ts';
import { stringArgument } from './library/arguments.ts';
import { tagged, toValue, utf8Of } from './replies.ts';
import { session } from './session.ts';
import { sha1 } from './sha1.ts';
import { failMemory } from './values/failure.ts';
import { bytesFrom, sharedBytesFrom } from './values/latin1.ts';
import { machine, spendBytes, step, stringBytesMax } from './values/machine.ts';
import { isText, toNumber } from './values/numbers.ts';
import type { Table } from './values/value.ts';
import { LuaError, none, type Results, type Value } from './values/value.ts';

/** Maximum total size of one command's arguments. */
const commandBytesMax = 4 * stringBytesMax;
const bytesMax = 32;

/** Raises a command-style error, which scripts see as an `{err = ...}` table. */
export function refuse(message: string): never {
  throw new LuaError(tagged('err', `ERR ${message}`));
}

function argumentText(value: Value): string {
  if (typeof value === 'string') return value;
  if (typeof value !== 'number') {
    return refuse('Lua redis lib command arguments must be strings or integers');
  }
  return formatDouble(value);
}

function commandArguments(args: readonly Value[]): Buffer[] {
  if (args.length === 0) refuse('Please specify at least one argument for this redis lib call');
  const made = new Array<Buffer>(args.length);
  let bytes = 0;
  for (let at = 0; at < args.length; at += 1) {
    const text = argumentText(args[at]);
    bytes += text.length;
    if (bytes > commandBytesMax) refuse('the arguments are too large');
    if (text.length > bytesMax) spendBytes(text.length);
    made[at] = sharedBytesFrom(text);
  }
  return made;
}

function call(args: readonly Value[]): CommandReply {
  const words = commandArguments(args);
  machine.isAtHost = true;
  const reply = session().run.call(words);
  machine.isAtHost = false;
  return reply;
}

function isError(reply: CommandReply): boolean {
  return typeof reply === 'object' && reply !== null && 'kind' in reply && reply.kind === 'error';
}

/**
 * Normalizes an error message. The first word is the error code, so a one-word message gets the
 * prefix ERR.
 */
function errorText(message: string): string {
  spendBytes(message.length);
  let end = message.length;
  for (; message[end - 1] === '\r' || message[end - 1] === '\n'; step()) end -= 1;
  const text = message.slice(message.startsWith('-') ? 1 : 0, end);
  return text.includes(' ') ? text : `ERR ${text}`;
}

function oneText(args: readonly Value[], make: (text: string) => Table): Table {
  const [text] = args;
  if (args.length === 1 && typeof text === 'string') return make(text);
  return tagged('err', 'ERR wrong number or type of arguments');
}

function log(...args: Value[]): Results {
  if (args.length < 2) refuse('redis.log() requires two arguments or more.');
  const level = toNumber(args[0]);
  if (level === undefined) return refuse('First argument must be a number (log level).');
  if (level < 0 || level >= 4) refuse('Invalid debug level.');
  const parts = args.slice(1).flatMap((part) => (isText(part) ? [stringArgument(part, 2)] : []));
  if (parts.reduce((sum, { length }) => sum + length, 0) > stringBytesMax) failMemory();
  const message = parts.join(' ');
  spendBytes(8 * message.length);
  session().run.log?.(Math.trunc(level), utf8Of(message));
  return none;
}

function setresp(...args: Value[]): Results {
  if (args.length !== 1) refuse('redis.setresp() requires one argument.');
  const version = Math.trunc(toNumber(args[0]) ?? 0);
  if (version !== 2 && version !== 3) return refuse('RESP version must be 2 or 3.');
  session().protocol = version;
  return none;
}

/** Validates the flags and ignores them: script writes are always replicated. */
function setReplication(...args: Value[]): Results {
  if (args.length !== 1) refuse('redis.set_repl() requires two arguments.');
  const flags = Math.trunc(toNumber(args[0]) ?? 0);
  if (flags < 0 || flags > 3) {
    refuse('Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.');
  }
  return none;
}

function mayCall(...args: Value[]): boolean {
  const { run } = session();
  const allowed = run.mayCall
    ? run.mayCall(commandArguments(args))
    : commandArguments(args) && true;
  return allowed ?? refuse('Invalid command passed to redis.acl_check_cmd()');
}

/** The subset of the `redis` library that is also available while a function library is loading. */
export const loadingLibrary = {
  log,
  LOG_DEBUG: 0,
  LOG_VERBOSE: 1,
  LOG_NOTICE: 2,
  LOG_WARNING: 3,
  REDIS_VERSION: '7.0.15',
  REDIS_VERSION_NUM: 0x07000f,
};

export const redisLibrary = {
  ...loadingLibrary,
  ...single({
    call: (...args: Value[]) => {
      const reply = call(args);
      const value = toValue(reply, session().protocol);
      if (isError(reply)) throw new LuaError(value);
      return value;
    },
    pcall: (...args: Value[]) => {
      try {
        return toValue(call(args), session().protocol);
      } catch (error) {
        if (error instanceof LuaError) return error.value;
        throw error;
      }
    },
    error_reply: (...args: Value[]) => oneText(args, (text) => tagged('err', errorText(text))),
    status_reply: (...args: Value[]) => oneText(args, (text) => tagged('ok', text)),
    sha1hex: (...args: Value[]) => {
      if (args.length !== 1) refuse('wrong number of arguments');
      const text = isText(args[0]) ? stringArgument(args[0], 1) : '';
      spendBytes(8 * text.length);
      return sha1(bytesFrom(text));
    },
    acl_check_cmd: mayCall,
    replicate_commands: () => true,
    breakpoint: () => false,
  }),
  debug: () => none,
  setresp,
  set_repl: setReplication,
  REPL_NONE: 0,
  REPL_AOF: 1,
  REPL_SLAVE: 2,
  REPL_REPLICA: 2,
  REPL_ALL: 3,
};
