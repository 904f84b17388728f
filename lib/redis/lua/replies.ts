/** Converts command replies to Lua values, and Lua values to script replies. */

import { isBytes } from '../../base/bytes.ts';
import { formatDecimal } from '../../base/double-text.ts';
import type { CommandReply, ScriptReply } from './host.ts';
import { truncateAtNul } from './library/patterns.ts';
import { replaceInSlices } from './library/replace-in-slices.ts';
import { currentRedisVersion } from './session.ts';
import { releaseStack, reserveStack } from './values/call.ts';
import { bytesToLuaString, luaStringToBytes } from './values/latin1.ts';
import { maxLuaStringBytes, spendFuel, spendFuelForBytes, spendOneFuel } from './values/machine.ts';
import { iteratePairs } from './values/traversal.ts';
import type { LuaValue } from './values/value.ts';
import { LuaError, Table } from './values/value.ts';

const wordsPerLevel = 80;
/**
 * As in Redis, this field marks errors that came from a command, so that INFO counts them only
 * once.
 */
const countedField = 'ignore_error_stats_update';

/** Creates a table with a single field, such as `{err = ...}`. */
export function singleFieldTable(name: string, value: LuaValue): Table {
  const table = new Table();
  table.set(name, value);
  return table;
}

/**
 * Converts a command reply to a Lua value. With `protocol` 2, the script sees the RESP2 form of the
 * reply.
 */
export function replyToLuaValue(reply: CommandReply, protocol: 2 | 3): LuaValue {
  if (typeof reply === 'number') return reply;
  if (reply === null) return protocol === 3 ? undefined : false;
  if (isBytes(reply)) {
    spendFuelForBytes(reply.length);
    return bytesToLuaString(reply);
  }
  if (typeof reply === 'bigint') return Number(reply);
  if (typeof reply === 'boolean') return protocol === 3 ? reply : Number(reply);
  if (typeof reply === 'string') return encodeUtf8(reply);
  if ('kind' in reply) return kindToValue(reply, protocol);
  return Table.fromItems(reply.map((item) => replyToLuaValue(item, protocol)));
}

/** Encodes a JavaScript string as a UTF-8 Lua string. */
function encodeUtf8(text: string): string {
  return bytesToLuaString(Buffer.from(text));
}

type Tagged = Extract<CommandReply, { kind: string }>;

function kindToValue(reply: Tagged, protocol: 2 | 3): LuaValue {
  switch (reply.kind) {
    case 'bulk':
      spendFuelForBytes(reply.text.length);
      return reply.text;
    case 'simple':
      return singleFieldTable('ok', encodeUtf8(reply.text));
    case 'error':
      return countedError(encodeUtf8(reply.text));
    case 'verbatim':
      if (protocol === 2) return encodeUtf8(reply.text);
      return singleFieldTable('verbatim_string', verbatim(reply.text));
    case 'decimal': {
      const text = formatDecimal(reply.value);
      return protocol === 2 ? text : singleFieldTable('double', Number(text));
    }
    case 'double':
      return protocol === 2
        ? currentRedisVersion().formatDouble(reply.value)
        : singleFieldTable('double', reply.value);
    case 'map':
      return mapToValue(reply.entries, protocol);
    case 'pairs':
      return replyToLuaValue(protocol === 2 ? reply.entries.flat() : reply.entries, protocol);
    case 'grouped':
      return protocol === 2 ? replyToLuaValue(reply.entries, 2) : mapToValue(reply.entries, 3);
    case 'set':
      return setToValue(reply.items, protocol);
    case 'prepared':
      return replyToLuaValue(reply.reply, protocol);
    case 'null-array':
    case 'none':
      return protocol === 3 ? undefined : false;
  }
}

function countedError(text: string): Table {
  const error = singleFieldTable('err', text);
  error.set(countedField, true);
  return error;
}

/** Builds an error reply from the value that the script returned or raised. */
export function toScriptErrorReply(value: LuaValue, text: string): ScriptReply {
  const isCounted = value instanceof Table && value.field(countedField) === true;
  return isCounted ? { kind: 'error', text, isCounted } : { kind: 'error', text };
}

function verbatim(text: string): Table {
  const table = singleFieldTable('string', encodeUtf8(text));
  table.set('format', 'txt');
  return table;
}

function mapToValue(
  entries: readonly (readonly [CommandReply, CommandReply])[],
  protocol: 2 | 3,
): LuaValue {
  if (protocol === 2) return replyToLuaValue(entries.flat(), protocol);
  const map = new Table();
  for (const [key, value] of entries)
    map.set(replyToLuaValue(key, protocol), replyToLuaValue(value, protocol));
  return singleFieldTable('map', map);
}

function setToValue(items: readonly CommandReply[], protocol: 2 | 3): LuaValue {
  if (protocol === 2) return replyToLuaValue(items, protocol);
  const set = new Table();
  for (const item of items) set.set(replyToLuaValue(item, protocol), true);
  return singleFieldTable('set', set);
}

/** Maximum total size of all strings in a script's reply. */
const maxReplyBytes = 4 * maxLuaStringBytes;

/**
 * Converts a script's result to a reply. `protocol` is the version selected with `redis.setresp`.
 */
export class ScriptReplyBuilder {
  readonly #protocol: 2 | 3;
  #bytes = 0;

  constructor(protocol: 2 | 3) {
    this.#protocol = protocol;
  }

  build(value: LuaValue): ScriptReply {
    switch (typeof value) {
      case 'string':
        return this.#bulk(value);
      case 'number':
        return integer(value);
      case 'boolean':
        if (this.#protocol === 3) return value;
        return value ? 1 : null;
      default:
        return value instanceof Table ? this.#table(value) : null;
    }
  }

  /** Converts a status or error line, truncating it at the first NUL byte as Redis does. */
  #line(text: string): string {
    return this.#bulk(truncateAtNul(text)).toString();
  }

  #bulk(text: string): Buffer {
    this.#bytes += text.length;
    if (this.#bytes > maxReplyBytes) throw new LuaError('the reply is too large', undefined);
    spendFuelForBytes(text.length);
    return luaStringToBytes(text);
  }

  /**
   * A table becomes an array that ends at the first nil, unless a field such as `err`, `ok` or
   * `map` selects another reply type.
   */
  #table(table: Table): ScriptReply {
    spendOneFuel();
    reserveStack(wordsPerLevel, 'reached lua stack limit');
    const reply = (table.keys.length > 0 ? this.#special(table) : undefined) ?? this.#list(table);
    releaseStack(wordsPerLevel);
    return reply;
  }

  #list(table: Table): ScriptReply {
    let count = 0;
    while (table.get(count + 1) !== undefined) count += 1;
    const items = new Array<ScriptReply>(count);
    spendFuel(count);
    for (let at = 0; at < count; at += 1) items[at] = this.build(table.get(at + 1));
    return items;
  }

  #special(table: Table): ScriptReply | undefined {
    const error = table.field('err');
    if (typeof error === 'string') return toScriptErrorReply(table, this.#line(error));
    const status = table.field('ok');
    if (typeof status === 'string') return { kind: 'simple', text: this.#line(status) };
    const double = table.field('double');
    if (typeof double === 'number') return { kind: 'double', value: double };
    const map = table.field('map');
    if (map instanceof Table) return { kind: 'map', entries: this.#entries(map) };
    const set = table.field('set');
    if (set instanceof Table) {
      return { kind: 'set', items: this.#entries(set).map(([key]) => key) };
    }
    const digits = table.field('big_number');
    if (typeof digits === 'string')
      return this.#bulk(replaceInSlices(digits, /[\r\n]/g, () => ' '));
    const text = table.field('verbatim_string');
    const string = text instanceof Table && text.field('format') ? text.field('string') : undefined;
    if (typeof string !== 'string') return undefined;
    return { kind: 'verbatim', text: this.#bulk(string).toString() };
  }

  #entries(table: Table): [ScriptReply, ScriptReply][] {
    const entries: [ScriptReply, ScriptReply][] = [];
    for (const steps = iteratePairs(table); steps.next(); spendOneFuel()) {
      entries.push([this.build(steps.key), this.build(steps.value)]);
    }
    return entries;
  }
}

/** Emulates a C cast from double to `long long`. */
function integer(value: number): number | bigint {
  if (Math.abs(value) <= Number.MAX_SAFE_INTEGER) return Math.trunc(value) + 0;
  return Math.abs(value) < 2 ** 63 ? BigInt(Math.trunc(value)) : -(2n ** 63n);
}

/** Decodes a Lua byte string as UTF-8. */
export function decodeLuaString(bytes: string): string {
  return luaStringToBytes(bytes).toString();
}
