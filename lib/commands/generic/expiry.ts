/**
 * Expiry and TTL commands. A TTL is converted to an absolute time once, using this node's wall
 * clock, and a time in the past deletes the key. The key's coordinator evaluates NX, XX, GT and LT.
 */

import { andThen, mapResult } from '../../base/maybe-promise.ts';
import type { VisibleValue } from '../../model/strings/update.ts';
import { type Command, type Handler, wallMsOf } from '../core/command.ts';
import { lookUpAny, updateKey } from '../keyspace/access.ts';
import { firstArgumentKey } from '../metadata/command-metadata.ts';
import {
  argument,
  type ExpiryForm,
  expiryForms,
  OptionReader,
  parseExpiryAllowingPast,
} from '../protocol/arguments.ts';

/** Creates the handler for EXPIRE, PEXPIRE, EXPIREAT or PEXPIREAT. */
function expireHandler(form: ExpiryForm, command: string): Handler {
  return (call, args) => {
    const condition = parseExpireCondition(args);
    const nowMs = wallMsOf(call);
    const option = { form, text: argument(args, 2) };
    const expireAtMs = parseExpiryAllowingPast(option, nowMs, command);
    const change = { kind: 'expire', expireAtMs, condition } as const;
    return mapResult(updateKey(call, argument(args, 1), change), ({ applied }) =>
      applied ? 1 : 0,
    );
  };
}

function parseExpireCondition(args: readonly Buffer[]) {
  const options = new OptionReader(args, 3);
  const condition = { nx: false, xx: false, gt: false, lt: false };
  while (!options.done) {
    if (options.take('nx')) condition.nx = true;
    else if (options.take('xx')) condition.xx = true;
    else if (options.take('gt')) condition.gt = true;
    else if (options.take('lt')) condition.lt = true;
    else options.reject(`ERR Unsupported option ${options.value()}`);
  }
  if (condition.nx && (condition.xx || condition.gt || condition.lt)) {
    options.reject('ERR NX and XX, GT or LT options at the same time are not compatible');
  }
  if (condition.gt && condition.lt) {
    options.reject('ERR GT and LT options at the same time are not compatible');
  }
  return condition;
}

const persist: Handler = (call, args) =>
  mapResult(updateKey(call, argument(args, 1), { kind: 'persist' }), ({ applied }) =>
    applied ? 1 : 0,
  );

const missing = -2;
const withoutExpiry = -1;

/**
 * Creates the handler for TTL, PTTL, EXPIRETIME or PEXPIRETIME. `toReply` converts the expiry time
 * to the reply.
 */
function ttlHandler(toReply: (expireAtMs: number, nowMs: number) => number): Handler {
  return (call, args) => {
    const shape = (current: VisibleValue | undefined): number => {
      if (current === undefined) return missing;
      return current.expireAtMs === 0 ? withoutExpiry : toReply(current.expireAtMs, wallMsOf(call));
    };
    return andThen(lookUpAny(call, argument(args, 1), true), shape);
  };
}

function remainingMs(expireAtMs: number, nowMs: number): number {
  return Math.max(expireAtMs - nowMs, 0);
}

function roundedSeconds(ms: number): number {
  return Math.floor((ms + 500) / 1000);
}

const onKey = { group: 'generic', keys: firstArgumentKey, overlaps: true } as const;
const setter = {
  ...onKey,
  arity: -3,
  flags: ['write', 'fast'],
  // NX, XX, GT and LT depend on the current expiry, so they need a read quorum.
  sloppy: (args: readonly Buffer[]) => (args.length === 3 ? 'adds' : undefined),
} as const;
const getter = { ...onKey, arity: 2, flags: ['readonly', 'fast'], syntax: 'key' } as const;

export const expiryCommands: readonly Command[] = [
  {
    ...setter,
    name: 'expire',
    since: '1.0.0',
    summary: "Set a key's time to live in seconds",
    syntax: 'key seconds [NX | XX | GT | LT]',
    handler: expireHandler(expiryForms.ex, 'expire'),
  },
  {
    ...setter,
    name: 'pexpire',
    since: '2.6.0',
    summary: "Set a key's time to live in milliseconds",
    syntax: 'key milliseconds [NX | XX | GT | LT]',
    handler: expireHandler(expiryForms.px, 'pexpire'),
  },
  {
    ...setter,
    name: 'expireat',
    since: '1.2.0',
    summary: 'Set the expiration for a key as a UNIX timestamp',
    syntax: 'key unix-time-seconds [NX | XX | GT | LT]',
    handler: expireHandler(expiryForms.exat, 'expireat'),
  },
  {
    ...setter,
    name: 'pexpireat',
    since: '2.6.0',
    summary: 'Set the expiration for a key as a UNIX timestamp specified in milliseconds',
    syntax: 'key unix-time-milliseconds [NX | XX | GT | LT]',
    handler: expireHandler(expiryForms.pxat, 'pexpireat'),
  },
  {
    ...getter,
    name: 'ttl',
    since: '1.0.0',
    summary: 'Get the time to live for a key in seconds',
    handler: ttlHandler((expireAtMs, nowMs) => roundedSeconds(remainingMs(expireAtMs, nowMs))),
  },
  {
    ...getter,
    name: 'pttl',
    since: '2.6.0',
    summary: 'Get the time to live for a key in milliseconds',
    handler: ttlHandler(remainingMs),
  },
  {
    ...getter,
    name: 'expiretime',
    since: '7.0.0',
    summary: 'Get the expiration Unix timestamp for a key',
    handler: ttlHandler(roundedSeconds),
  },
  {
    ...getter,
    name: 'pexpiretime',
    since: '7.0.0',
    summary: 'Get the expiration Unix timestamp for a key in milliseconds',
    handler: ttlHandler((expireAtMs) => expireAtMs),
  },
  {
    ...onKey,
    name: 'persist',
    arity: 2,
    sloppy: 'removes',
    flags: ['write', 'fast'],
    since: '2.2.0',
    summary: 'Remove the expiration from a key',
    syntax: 'key',
    handler: persist,
  },
];
