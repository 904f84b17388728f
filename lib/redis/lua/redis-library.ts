/** The `redis` library that scripts use to call commands. */

import { redis70 } from '../version.ts';
import { markSingleResult } from './compiler/constants.ts';
import type { CommandReply } from './host.ts';
import { stringArgument } from './library/arguments.ts';
import { decodeLuaString, replyToLuaValue, singleFieldTable } from './replies.ts';
import { currentRedisVersion, currentScriptSession } from './session.ts';
import { sha1 } from './sha1.ts';
import { failMemory } from './values/errors.ts';
import { luaStringToBytes, luaStringToCachedBytes } from './values/latin1.ts';
import { machine, maxLuaStringBytes, spendFuelForBytes, spendOneFuel } from './values/machine.ts';
import { isStringLike, toNumber } from './values/numbers.ts';
import type { Table } from './values/value.ts';
import { LuaError, type LuaResults, type LuaValue, none } from './values/value.ts';

/** Maximum total size of one command's arguments. */
const maxCommandBytes = 4 * maxLuaStringBytes;
const maxUnmeteredBytes = 32;

/** Raises a command-style error, which scripts see as an `{err = ...}` table. */
export function raiseRedisError(message: string): never {
  throw new LuaError(singleFieldTable('err', `ERR ${message}`));
}

function argumentText(value: LuaValue): string {
  if (typeof value === 'string') return value;
  if (typeof value !== 'number') {
    return raiseRedisError('Lua redis lib command arguments must be strings or integers');
  }
  return currentRedisVersion().formatDouble(value);
}

function commandArguments(args: readonly LuaValue[]): Buffer[] {
  if (args.length === 0)
    raiseRedisError('Please specify at least one argument for this redis lib call');
  const buffers = new Array<Buffer>(args.length);
  let bytes = 0;
  for (let at = 0; at < args.length; at += 1) {
    const text = argumentText(args[at]);
    bytes += text.length;
    if (bytes > maxCommandBytes) raiseRedisError('the arguments are too large');
    if (text.length > maxUnmeteredBytes) spendFuelForBytes(text.length);
    buffers[at] = luaStringToCachedBytes(text);
  }
  return buffers;
}

function call(args: readonly LuaValue[]): CommandReply {
  const words = commandArguments(args);
  machine.isInHostCall = true;
  const reply = currentScriptSession().run.call(words);
  machine.isInHostCall = false;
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
  spendFuelForBytes(message.length);
  let end = message.length;
  for (; message[end - 1] === '\r' || message[end - 1] === '\n'; spendOneFuel()) end -= 1;
  const text = message.slice(message.startsWith('-') ? 1 : 0, end);
  return text.includes(' ') ? text : `ERR ${text}`;
}

function withStringArgument(args: readonly LuaValue[], make: (text: string) => Table): Table {
  const [text] = args;
  if (args.length === 1 && typeof text === 'string') return make(text);
  return singleFieldTable('err', 'ERR wrong number or type of arguments');
}

function log(...args: LuaValue[]): LuaResults {
  if (args.length < 2) raiseRedisError('redis.log() requires two arguments or more.');
  const level = toNumber(args[0]);
  if (level === undefined) return raiseRedisError('First argument must be a number (log level).');
  if (level < 0 || level >= 4) raiseRedisError('Invalid debug level.');
  const parts = args
    .slice(1)
    .flatMap((part) => (isStringLike(part) ? [stringArgument(part, 2)] : []));
  if (parts.reduce((sum, { length }) => sum + length, 0) > maxLuaStringBytes) failMemory();
  const message = parts.join(' ');
  spendFuelForBytes(8 * message.length);
  currentScriptSession().run.log?.(Math.trunc(level), decodeLuaString(message));
  return none;
}

function setresp(...args: LuaValue[]): LuaResults {
  if (args.length !== 1) raiseRedisError('redis.setresp() requires one argument.');
  const version = Math.trunc(toNumber(args[0]) ?? 0);
  if (version !== 2 && version !== 3) return raiseRedisError('RESP version must be 2 or 3.');
  currentScriptSession().protocol = version;
  return none;
}

/** Validates the flags and ignores them: script writes are always replicated. */
function setReplication(...args: LuaValue[]): LuaResults {
  if (args.length !== 1) raiseRedisError('redis.set_repl() requires two arguments.');
  const flags = Math.trunc(toNumber(args[0]) ?? 0);
  if (flags < 0 || flags > 3) {
    raiseRedisError(
      'Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.',
    );
  }
  return none;
}

function mayCall(...args: LuaValue[]): boolean {
  const { run } = currentScriptSession();
  const allowed = run.mayCall
    ? run.mayCall(commandArguments(args))
    : commandArguments(args) && true;
  return allowed ?? raiseRedisError('Invalid command passed to redis.acl_check_cmd()');
}

/** The subset of the `redis` library that is also available while a function library is loading. */
export const loadTimeRedisLibrary = {
  log,
  LOG_DEBUG: 0,
  LOG_VERBOSE: 1,
  LOG_NOTICE: 2,
  LOG_WARNING: 3,
  REDIS_VERSION: redis70.text,
  REDIS_VERSION_NUM: redis70.number,
};

/** Valkey calls the library `server`, and adds these. The version is the one closest to Redis 7.0. */
export const serverConstants = {
  SERVER_NAME: 'redynamo',
  VALKEY_VERSION: '7.2.4',
  VALKEY_VERSION_NUM: 0x07_02_04,
};

export const redisLibrary = {
  ...loadTimeRedisLibrary,
  ...markSingleResult({
    call: (...args: LuaValue[]) => {
      const reply = call(args);
      const value = replyToLuaValue(reply, currentScriptSession().protocol);
      if (isError(reply)) throw new LuaError(value);
      return value;
    },
    pcall: (...args: LuaValue[]) => {
      try {
        return replyToLuaValue(call(args), currentScriptSession().protocol);
      } catch (error) {
        if (error instanceof LuaError) return error.value;
        throw error;
      }
    },
    error_reply: (...args: LuaValue[]) =>
      withStringArgument(args, (text) => singleFieldTable('err', errorText(text))),
    status_reply: (...args: LuaValue[]) =>
      withStringArgument(args, (text) => singleFieldTable('ok', text)),
    sha1hex: (...args: LuaValue[]) => {
      if (args.length !== 1) raiseRedisError('wrong number of arguments');
      const text = isStringLike(args[0]) ? stringArgument(args[0], 1) : '';
      spendFuelForBytes(8 * text.length);
      return sha1(luaStringToBytes(text));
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
