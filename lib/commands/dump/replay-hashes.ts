/**
 * Replays the hash commands of Redis 7.4 and later and of Valkey 9. Field expiry is unsupported,
 * so a field that has an expiry time gets a companion field under a marker prefix. A hash is
 * reported as unsupported only if it still has a companion field at the end of the log.
 */

import { mapKey } from '../../base/bytes.ts';
import { RedisError, syntaxError } from '../../base/errors.ts';
import { ok } from '../../redis/resp/reply.ts';
import type { KeyElements } from '../../replication/transactions/key-elements.ts';
import { atomicOnKeys, elementsAt } from '../collections/elements.ts';
import type { Handler } from '../core/command.ts';
import { argument, firstKey, parseIntegerInRange } from '../protocol/arguments.ts';
import { type Args, type ReplayTable, toKeyword } from './replay-table.ts';

interface FieldRequest {
  /** Names, or alternating names and values. */
  readonly fields: Args;
  readonly options: readonly string[];
}

type FieldChange = (
  hash: KeyElements,
  name: string,
  options: readonly string[],
  value: string,
) => void;

export function addHashCommands(table: ReplayTable, marker: string): void {
  const setExpiry: FieldChange = (hash, name, options) => {
    if (options.some((word) => /^[ep]x(at)?$/.test(word))) hash.set(marker + name, '');
    else if (!options.includes('keepttl')) hash.delete(marker + name);
  };
  const set: FieldChange = (hash, name, options, value) => {
    hash.set(name, value);
    setExpiry(hash, name, options, value);
  };
  const remove: FieldChange = (hash, name) => {
    hash.delete(marker + name);
    hash.delete(name);
  };
  const expire: FieldChange = (hash, name, options) => {
    // XX and GT apply only to fields that already expire.
    if (hash.has(name) && !options.includes('xx') && !options.includes('gt'))
      hash.set(marker + name, '');
  };
  let mayHaveCompanions = false;
  const add = (name: string, step: number, change: FieldChange): void => {
    const handler = onFields(step, change, (args) => readFields(args, step));
    table.add(name, -5, (call, args) => {
      mayHaveCompanions = true;
      return handler(call, args);
    });
  };
  const wrap = (name: string, step: number, change: FieldChange): void => {
    const handler = onFields(step, change, (args) => ({ fields: args.slice(2), options: [] }));
    table.wrap(
      name,
      (original) => (call, args) => (mayHaveCompanions ? handler : original)(call, args),
    );
  };
  add('hsetex', 2, set);
  add('hgetdel', 1, remove);
  add('hpersist', 1, setExpiry);
  for (const name of ['hexpire', 'hexpireat', 'hpexpire', 'hpexpireat']) add(name, 1, expire);
  wrap('hset', 2, set);
  wrap('hmset', 2, set);
  wrap('hdel', 1, remove);
}

/** `step` is the number of arguments per field. */
function onFields(step: number, change: FieldChange, read: (args: Args) => FieldRequest): Handler {
  return atomicOnKeys(firstKey, (call, args) => {
    const { fields, options } = read(args);
    if (fields.length % step !== 0) throw new RedisError(syntaxError);
    const hash = elementsAt(call, argument(args, 1), 'hash');
    for (let at = 0; at < fields.length; at += step) {
      const [name = '', value = ''] = fields.slice(at, at + step).map(mapKey);
      change(hash, name, options, value);
    }
    return ok;
  });
}

/** Options may precede or follow `FIELDS count ...`. */
export function readFields(args: Args, step: number): FieldRequest {
  const start = 2 + args.findIndex((word, at) => at > 1 && toKeyword(word) === 'fields');
  if (start < 2 || start >= args.length) throw new RedisError(syntaxError);
  const count = parseIntegerInRange(
    argument(args, start - 1),
    0,
    (args.length - start) / step,
    syntaxError,
  );
  const end = start + count * step;
  const options = [...args.slice(2, start - 2), ...args.slice(end)].map(toKeyword);
  return { fields: args.slice(start, end), options };
}
