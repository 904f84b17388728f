/**
 * Versions of keys, for WATCH and for clients that keep what they have read: a text that is another
 * one as soon as the key, or one of its elements, has been written or has expired.
 */
import { own } from '../../base/bytes.ts';
import { RedisError } from '../../base/errors.ts';
import { after, type Later } from '../../base/later.ts';
import type { Record } from '../../model/causal/record.ts';
import type { Stamp } from '../../model/causal/stamp-clock.ts';
import { covered, type VersionVector } from '../../model/causal/version-vector.ts';
import { holdsCollection, liveSiblings, visible } from '../../model/causal/visible.ts';
import type { Reply } from '../../redis/resp/reply.ts';
import { type Call, type Handler, wallMsOf } from '../core/command.ts';
import { readEach } from '../keyspace/fan-out.ts';
import { argument, firstKey } from '../protocol/arguments.ts';
import { Session, type Watched } from '../session/session.ts';
import { asUnit } from './together.ts';

const nothingLives = 'nothing ';
const isGone = `${nothingLives}:`;
const commandName = Buffer.from('DYN.VERSION');

export function versionNow(call: Call, db: number, key: Buffer): Later<string> {
  const owned = own(key);
  return after(call.coordinator.readRecord(db, owned), (record) => {
    if (record === undefined) return '';
    const lastLife = record.vv.length === 0 ? call.ports.keyspace.lastLife(db, owned) : 0;
    if (lastLife > 0) return isGone + lastLife;
    const nowMs = wallMsOf(call);
    if (!holdsCollection(record) || visible(record, nowMs) === undefined) {
      return versionText(record, nowMs);
    }
    const { unit } = call;
    if (unit === undefined) return after(version(apart(call, db), [commandName, owned]), String);
    const elements = unit.anyElements(db, owned);
    // One owner still knows the writes to an earlier life of the key, and another one does not.
    const writes = elements?.seen.filter((dot) => !covered(record.vv, dot)) ?? [];
    return `${versionText(record, nowMs)} ${elements?.size ?? 0}|${textOf(writes)}`;
  });
}

/**
 * What a record has seen is no part of its state: an owner that was away may know of older writes,
 * and what a deleted record has seen is forgotten one day. Only where nothing lives does it tell
 * that a key has lived again. So are the removals of elements forgotten, which their number tells.
 */
function differ(before: string, now = ''): boolean {
  const isMissing = before.startsWith(nothingLives) && now.startsWith(nothingLives);
  if (isMissing) return newestIn(now) > newestIn(before);
  const [was, is] = [partsOf(before), partsOf(now)];
  return was.state !== is.state || !is.writes.every((dot) => covered(was.writes, dot));
}

/** A version without its first word, and the writes to its elements. */
function partsOf(version: string): { readonly state: string; readonly writes: VersionVector } {
  const [state = '', dots = ''] = version.slice(version.indexOf(' ') + 1).split('|');
  const writes = [...dots.matchAll(/(\d+):(\d+)/g)].map(([, actor, stamp]) => ({
    actor: Number(actor),
    stamp: Number(stamp),
  }));
  return { state, writes };
}

function newestIn(version: string): Stamp {
  return Math.max(0, ...[...version.matchAll(/:(\d+)/g)].map(([, stamp]) => Number(stamp)));
}

/** DYN.VERSION, at the node that knows the elements of the key. */
export const version: Handler = asUnit(
  (call, args): Later<Reply> => versionNow(call, call.session.db, argument(args, 1)),
  firstKey,
  () => {
    throw new RedisError('CLUSTERDOWN no node can read the elements of this key now');
  },
  { travels: true },
);

/** The call in another database, which its connection need not have selected. */
function apart(call: Call, db: number): Call {
  const { r, w, address, localAddress } = call.session;
  const session = new Session(0, address, localAddress, 0);
  return { ...call, session: Object.assign(session, { db, r, w }) };
}

/** Equal only for equal states of a key; a value that expires changes it. */
function versionText(record: Record, nowMs: number): string {
  const seen = textOf(record.vv);
  if (liveSiblings(record, nowMs).length === 0) return nothingLives + seen;
  const held = textOf(record.siblings.map(({ dot }) => dot));
  return `${seen} ${held} ${visible(record, nowMs) !== undefined}`;
}

function textOf(dots: VersionVector): string {
  return dots.map(({ actor, stamp }) => `${actor}:${stamp}`).join(',');
}

/** Whether any of these keys has another version than WATCH saw. */
export function haveChanged(call: Call, watched: readonly Watched[]): Later<boolean> {
  if (watched.length === 0) return false;
  const keys = watched.map(({ key }) => key);
  const versions = readEach(call, keys, (key, index) =>
    versionNow(call, watched[index]?.db ?? 0, key),
  );
  return after(versions, (now) =>
    watched.some(({ version }, index) => differ(version, now[index])),
  );
}
