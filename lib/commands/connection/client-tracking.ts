/**
 * Client-side caching commands: CLIENT TRACKING, CACHING, TRACKINGINFO and GETREDIR. Error messages
 * and the order of validation match Redis 7.
 */

import { ownedCopy } from '../../base/bytes.ts';
import { RedisError, syntaxError } from '../../base/errors.ts';
import { andThen, type MaybePromise } from '../../base/maybe-promise.ts';
import { MapReply, ok, type Reply, SetReply } from '../../redis/resp/reply.ts';
import type { CommandContext } from '../core/command.ts';
import { isKeyword, OptionReader, parseClampedInteger } from '../protocol/arguments.ts';
import type { TrackingMode, TrackingState } from '../session/session.ts';

interface TrackingOptions {
  bcast: boolean;
  optin: boolean;
  optout: boolean;
  noLoop: boolean;
  redirect: number;
  readonly prefixes: Buffer[];
}

function parseOptions(call: CommandContext, args: readonly Buffer[]): TrackingOptions {
  const requested: TrackingOptions = {
    bcast: false,
    optin: false,
    optout: false,
    noLoop: false,
    redirect: 0,
    prefixes: [],
  };
  const options = new OptionReader(args, 3);
  while (!options.done) {
    if (options.take('redirect'))
      requested.redirect = parseRedirect(call, options, requested.redirect);
    else if (options.take('bcast')) requested.bcast = true;
    else if (options.take('optin')) requested.optin = true;
    else if (options.take('optout')) requested.optout = true;
    else if (options.take('noloop')) requested.noLoop = true;
    else if (options.take('prefix')) requested.prefixes.push(ownedCopy(options.value()));
    else options.reject();
  }
  return requested;
}

function parseRedirect({ deps }: CommandContext, options: OptionReader, previous: number): number {
  const text = options.value();
  if (previous !== 0)
    throw new RedisError('ERR A client can only redirect to a single other client');
  const id = parseClampedInteger(text);
  if (deps.connections.clients.byId(id) === undefined) {
    throw new RedisError('ERR The client ID you want redirect to does not exist');
  }
  return id;
}

const modeSwitchError = (what: string): RedisError =>
  new RedisError(
    `ERR You can't switch ${what} before disabling tracking for this client, and then ` +
      're-enabling it with a different mode.',
  );

/**
 * Returns the requested tracking mode. Throws if the options conflict with each other or with the
 * active mode.
 */
function modeOf(requested: TrackingOptions, previous: TrackingState | undefined): TrackingMode {
  const { bcast, optin, optout, prefixes } = requested;
  if (!bcast && prefixes.length > 0) {
    throw new RedisError('ERR PREFIX option requires BCAST mode to be enabled');
  }
  if (previous !== undefined && bcast !== (previous.mode === 'bcast'))
    throw modeSwitchError('BCAST mode on/off');
  if (bcast && (optin || optout)) {
    throw new RedisError('ERR OPTIN and OPTOUT are not compatible with BCAST');
  }
  if (optin && optout) {
    throw new RedisError("ERR You can't specify both OPTIN mode and OPTOUT mode");
  }
  if ((optin && previous?.mode === 'optout') || (optout && previous?.mode === 'optin')) {
    throw modeSwitchError('OPTIN/OPTOUT mode');
  }
  if (bcast) return 'bcast';
  return optin ? 'optin' : optout ? 'optout' : 'default';
}

/** Returns the existing and new prefixes in byte order. Throws if a new prefix overlaps another. */
function mergePrefixes(
  prefixes: readonly Buffer[],
  previous: readonly Buffer[],
): readonly Buffer[] {
  for (const [index, prefix] of prefixes.entries()) {
    checkNoOverlap(prefix, previous, 'an existing prefix');
    checkNoOverlap(prefix, prefixes.slice(index + 1), 'another provided prefix');
  }
  return [...previous, ...prefixes].sort(Buffer.compare);
}

function checkNoOverlap(prefix: Buffer, others: readonly Buffer[], which: string): void {
  for (const other of others) {
    const shorter = Math.min(prefix.length, other.length);
    if (!prefix.subarray(0, shorter).equals(other.subarray(0, shorter))) continue;
    throw new RedisError(
      `ERR Prefix '${prefix}' overlaps with ${which} '${other}'. ` +
        'Prefixes for a single client must not overlap.',
    );
  }
}

/** Adds the empty prefix, which matches every key. */
function withEmptyPrefix(previous: readonly Buffer[]): readonly Buffer[] {
  return [Buffer.alloc(0), ...previous.filter(({ length }) => length > 0)];
}

export function clientTracking(call: CommandContext, args: readonly Buffer[]): MaybePromise<Reply> {
  const { session, deps, notifier } = call;
  const client = deps.connections.clients.byId(session.id);
  const requested = parseOptions(call, args);
  if (isKeyword(args[2], 'off')) {
    if (client !== undefined) notifier.caches.end(client);
    return ok;
  }
  if (!isKeyword(args[2], 'on')) throw new RedisError(syntaxError);
  const previous = session.caching;
  const mode = modeOf(requested, previous);
  const existing = previous?.prefixes ?? [];
  const tracksAllKeys = mode === 'bcast' && requested.prefixes.length === 0;
  const prefixes = tracksAllKeys
    ? withEmptyPrefix(existing)
    : mergePrefixes(requested.prefixes, existing);
  if (client === undefined) return ok;
  const { noLoop, redirect } = requested;
  const next = previous?.mode === mode ? previous.next : undefined;
  const state = { mode, prefixes, noLoop, redirect, next };
  return andThen(notifier.caches.enable(client, state), () => ok);
}

export function clientCaching({ session }: CommandContext, args: readonly Buffer[]): Reply {
  const current = session.caching;
  if (current === undefined) {
    throw new RedisError(
      'ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or ' +
        'OPTOUT mode enabled',
    );
  }
  for (const [word, mode] of [
    ['yes', 'optin'],
    ['no', 'optout'],
  ] as const) {
    if (!isKeyword(args[2], word)) continue;
    if (current.mode !== mode) {
      const [option, requiredMode] = [word.toUpperCase(), mode.toUpperCase()];
      throw new RedisError(
        `ERR CLIENT CACHING ${option} is only valid when tracking is enabled in ${requiredMode} mode.`,
      );
    }
    current.next = word;
    return ok;
  }
  throw new RedisError(syntaxError);
}

export function clientGetRedir({ session }: CommandContext): Reply {
  return session.caching?.redirect ?? -1;
}

export function clientTrackingInfo({ session, deps }: CommandContext): Reply {
  const current = session.caching;
  const flags = [current === undefined ? 'off' : 'on'];
  if (current !== undefined) {
    if (current.mode !== 'default') flags.push(current.mode);
    if (current.next !== undefined) flags.push(`caching-${current.next}`);
    if (current.noLoop) flags.push('noloop');
    const isBroken =
      current.redirect !== 0 && deps.connections.clients.byId(current.redirect) === undefined;
    if (isBroken) flags.push('broken_redirect');
  }
  return new MapReply([
    ['flags', new SetReply(flags)],
    ['redirect', current?.redirect ?? -1],
    ['prefixes', current?.prefixes ?? []],
  ]);
}
