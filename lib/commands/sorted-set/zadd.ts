/** ZADD and ZINCRBY, including the conditional flags NX, XX, GT and LT. */

import { mapKey } from '../../base/bytes.ts';
import { RedisError, syntaxError } from '../../base/errors.ts';
import { decodeScore, encodeScore } from '../../model/collections/scores.ts';
import { counterType } from '../../model/counters/amounts.ts';
import { DoubleReply, type Reply } from '../../redis/resp/reply.ts';
import type { KeyElements } from '../../replication/transactions/key-elements.ts';
import { elementsToChange, notifyCollectionChanged } from '../collections/elements.ts';
import type { CommandContext, Handler } from '../core/command.ts';
import type { SloppyEffect } from '../metadata/command-metadata.ts';
import { sortedSetEvent } from '../notifications/notifier.ts';
import { argument, parseDoubleArgument, parseLeadingFlags } from '../protocol/arguments.ts';
import { writeSilently } from '../transactions/content-stamps.ts';

const flagNames = ['nx', 'xx', 'gt', 'lt', 'ch', 'incr'] as const;
type Flags = ReadonlySet<(typeof flagNames)[number]>;

interface Addition {
  readonly name: string;
  readonly score: number;
}

interface ZaddRequest {
  readonly flags: Flags;
  readonly additions: readonly Addition[];
}

const notANumber = 'ERR resulting score is not a number (NaN)';

/** Parses `key [flag ...] score member [score member ...]`. */
function parseZadd(args: readonly Buffer[]): ZaddRequest {
  const [flags, first] = parseLeadingFlags(args, 2, flagNames);
  const count = args.length - first;
  if (count === 0 || count % 2 !== 0) throw new RedisError(syntaxError);
  checkFlags(flags, count / 2);
  const additions: Addition[] = [];
  for (let at = first; at < args.length; at += 2) {
    additions.push({
      score: parseDoubleArgument(argument(args, at)),
      name: mapKey(argument(args, at + 1)),
    });
  }
  return { flags, additions };
}

function checkFlags(flags: Flags, pairs: number): void {
  if (flags.size === 0) return;
  if (flags.has('nx') && flags.has('xx')) {
    throw new RedisError('ERR XX and NX options at the same time are not compatible');
  }
  if (Number(flags.has('nx')) + Number(flags.has('gt')) + Number(flags.has('lt')) > 1) {
    throw new RedisError('ERR GT, LT, and/or NX options at the same time are not compatible');
  }
  if (flags.has('incr') && pairs > 1) {
    throw new RedisError('ERR INCR option supports a single increment-element pair');
  }
}

/** Returns the member's new score, or undefined if the flags prevent the update. */
function newScore(before: number | undefined, operand: number, flags: Flags): number | undefined {
  if (before === undefined) return flags.has('xx') ? undefined : operand;
  if (flags.has('nx')) return undefined;
  const score = flags.has('incr') ? before + operand : operand;
  if (Number.isNaN(score)) throw new RedisError(notANumber);
  const isSkipped = (flags.has('gt') && score <= before) || (flags.has('lt') && score >= before);
  return isSkipped ? undefined : score;
}

function add(members: KeyElements, call: CommandContext, key: Buffer, request: ZaddRequest): Reply {
  const { flags, additions } = request;
  const isIncrement = flags.has('incr');
  const type = isIncrement ? counterType.score : undefined;
  let added = 0;
  let updated = 0;
  let latest: number | undefined;
  for (const { name, score: operand } of additions) {
    const value = members.get(name);
    const before = value === undefined ? undefined : decodeScore(value);
    latest = newScore(before, operand, flags);
    if (latest === undefined) continue;
    if (latest !== before) members.set(name, encodeScore(latest), type);
    // In a ring, write even an unchanged score, so that this ZADD wins over a concurrent removal.
    else if (call.deps.cluster.isMultiNode) writeSilently(members, name, encodeScore(latest), type);
    if (before === undefined) added += 1;
    else if (latest !== before) updated += 1;
  }
  if (added + updated > 0) {
    notifyCollectionChanged(call, key, sortedSetEvent(isIncrement ? 'zincr' : 'zadd'), members);
  }
  if (isIncrement) return latest === undefined ? null : new DoubleReply(latest);
  return flags.has('ch') ? added + updated : added;
}

export const zadd: Handler = (call, args) => {
  const request = parseZadd(args);
  const key = argument(args, 1);
  return add(elementsToChange(call, key, 'sortedSet'), call, key, request);
};

const increment: Flags = new Set(['incr'] as const);

/** Shares the ZADD parser, so a ZADD flag in place of the increment causes a syntax error. */
export const zincrby: Handler = (call, args) => {
  const { additions } = parseZadd(args);
  const key = argument(args, 1);
  return add(elementsToChange(call, key, 'sortedSet'), call, key, { flags: increment, additions });
};

/** Conditional forms of ZADD and GEOADD depend on the current members. */
export function sloppyEffectOfZadd(args: readonly Buffer[]): SloppyEffect | undefined {
  if (args.length === 4) return 'adds';
  const [flags] = parseLeadingFlags(args, 2, flagNames);
  for (const flag of flags) if (flag !== 'ch' && flag !== 'incr') return undefined;
  return flags.has('incr') ? 'increments' : 'adds';
}
