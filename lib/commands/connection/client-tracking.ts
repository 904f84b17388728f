/**
 * Client-side caching commands: CLIENT TRACKING, CACHING, TRACKINGINFO and GETREDIR. Error messages
 * and the order of validation match Redis 7.
 */
import { ownedCopy } from '../../base/bytes.ts';
import { RedisError, syntaxError } from '../../base/errors.ts';
import { andThen, type MaybePromise } from '../../base/later.ts';
import { MapReply, ok, type Reply, SetReply } from '../../redis/resp/reply.ts';
import type { Call } from '../core/command.ts';
import { clampedInteger, isWord, Options } from '../protocol/arguments.ts';
import type { Caching, CachingMode } from '../session/session.ts';

interface Wanted {
  bcast: boolean;
  optin: boolean;
  optout: boolean;
  noLoop: boolean;
  redirect: number;
  readonly prefixes: Buffer[];
}

function readOptions(call: Call, args: readonly Buffer[]): Wanted {
  const wanted: Wanted = {
    bcast: false,
    optin: false,
    optout: false,
    noLoop: false,
    redirect: 0,
    prefixes: [],
  };
  const options = new Options(args, 3);
  while (!options.done) {
    if (options.take('redirect')) wanted.redirect = redirectTo(call, options, wanted.redirect);
    else if (options.take('bcast')) wanted.bcast = true;
    else if (options.take('optin')) wanted.optin = true;
    else if (options.take('optout')) wanted.optout = true;
    else if (options.take('noloop')) wanted.noLoop = true;
    else if (options.take('prefix')) wanted.prefixes.push(ownedCopy(options.value()));
    else options.refuse();
  }
  return wanted;
}

function redirectTo({ ports }: Call, options: Options, before: number): number {
  const text = options.value();
  if (before !== 0) throw new RedisError('ERR A client can only redirect to a single other client');
  const id = clampedInteger(text);
  if (ports.connections.clients.byId(id) === undefined) {
    throw new RedisError('ERR The client ID you want redirect to does not exist');
  }
  return id;
}

const switches = (what: string): RedisError =>
  new RedisError(
    `ERR You can't switch ${what} before disabling tracking for this client, and then ` +
      're-enabling it with a different mode.',
  );

/**
 * Returns the requested tracking mode. Throws if the options conflict with each other or with the
 * active mode.
 */
function modeOf(wanted: Wanted, before: Caching | undefined): CachingMode {
  const { bcast, optin, optout, prefixes } = wanted;
  if (!bcast && prefixes.length > 0) {
    throw new RedisError('ERR PREFIX option requires BCAST mode to be enabled');
  }
  if (before !== undefined && bcast !== (before.mode === 'bcast'))
    throw switches('BCAST mode on/off');
  if (bcast && (optin || optout)) {
    throw new RedisError('ERR OPTIN and OPTOUT are not compatible with BCAST');
  }
  if (optin && optout) {
    throw new RedisError("ERR You can't specify both OPTIN mode and OPTOUT mode");
  }
  if ((optin && before?.mode === 'optout') || (optout && before?.mode === 'optin')) {
    throw switches('OPTIN/OPTOUT mode');
  }
  if (bcast) return 'bcast';
  return optin ? 'optin' : optout ? 'optout' : 'default';
}

/** Returns the existing and new prefixes in byte order. Throws if a new prefix overlaps another. */
function joined(prefixes: readonly Buffer[], before: readonly Buffer[]): readonly Buffer[] {
  for (const [index, prefix] of prefixes.entries()) {
    refuseOverlap(prefix, before, 'an existing prefix');
    refuseOverlap(prefix, prefixes.slice(index + 1), 'another provided prefix');
  }
  return [...before, ...prefixes].sort(Buffer.compare);
}

function refuseOverlap(prefix: Buffer, others: readonly Buffer[], which: string): void {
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
function withEveryKey(before: readonly Buffer[]): readonly Buffer[] {
  return [Buffer.alloc(0), ...before.filter(({ length }) => length > 0)];
}

export function tracking(call: Call, args: readonly Buffer[]): MaybePromise<Reply> {
  const { session, ports, notifier } = call;
  const client = ports.connections.clients.byId(session.id);
  const wanted = readOptions(call, args);
  if (isWord(args[2], 'off')) {
    if (client !== undefined) notifier.caches.end(client);
    return ok;
  }
  if (!isWord(args[2], 'on')) throw new RedisError(syntaxError);
  // Members that run release 5394cea do not send invalidations for their writes.
  ports.cluster.members.requireAll('collections', 'CLIENT TRACKING');
  const before = session.caching;
  const mode = modeOf(wanted, before);
  const known = before?.prefixes ?? [];
  const isForAll = mode === 'bcast' && wanted.prefixes.length === 0;
  const prefixes = isForAll ? withEveryKey(known) : joined(wanted.prefixes, known);
  if (client === undefined) return ok;
  const { noLoop, redirect } = wanted;
  const next = before?.mode === mode ? before.next : undefined;
  const caching = { mode, prefixes, noLoop, redirect, next };
  return andThen(notifier.caches.begin(client, caching), () => ok);
}

export function caching({ session }: Call, args: readonly Buffer[]): Reply {
  const now = session.caching;
  if (now === undefined) {
    throw new RedisError(
      'ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or ' +
        'OPTOUT mode enabled',
    );
  }
  for (const [word, mode] of [
    ['yes', 'optin'],
    ['no', 'optout'],
  ] as const) {
    if (!isWord(args[2], word)) continue;
    if (now.mode !== mode) {
      const [said, needed] = [word.toUpperCase(), mode.toUpperCase()];
      throw new RedisError(
        `ERR CLIENT CACHING ${said} is only valid when tracking is enabled in ${needed} mode.`,
      );
    }
    now.next = word;
    return ok;
  }
  throw new RedisError(syntaxError);
}

export function redirection({ session }: Call): Reply {
  return session.caching?.redirect ?? -1;
}

export function trackingInfo({ session, ports }: Call): Reply {
  const now = session.caching;
  const flags = [now === undefined ? 'off' : 'on'];
  if (now !== undefined) {
    if (now.mode !== 'default') flags.push(now.mode);
    if (now.next !== undefined) flags.push(`caching-${now.next}`);
    if (now.noLoop) flags.push('noloop');
    const isBroken =
      now.redirect !== 0 && ports.connections.clients.byId(now.redirect) === undefined;
    if (isBroken) flags.push('broken_redirect');
  }
  return new MapReply([
    ['flags', new SetReply(flags)],
    ['redirect', now?.redirect ?? -1],
    ['prefixes', now?.prefixes ?? []],
  ]);
}
