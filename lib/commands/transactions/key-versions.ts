/**
 * Key versions for WATCH and for caching clients. A version is a string token that changes whenever
 * the key or one of its elements is written or expires. The version of a collection is
 * `vector siblings visible size|element dots|content stamp`.
 */

import { ownedCopy } from '../../base/bytes.ts';
import { RedisError } from '../../base/errors.ts';
import { andThen, type MaybePromise } from '../../base/maybe-promise.ts';
import type { Timestamp } from '../../model/causal/hybrid-clock.ts';
import { msToClockTicks } from '../../model/causal/hybrid-clock.ts';
import type { Record } from '../../model/causal/record.ts';
import type { Dot } from '../../model/causal/version-vector.ts';
import { coversDot, type VersionVector } from '../../model/causal/version-vector.ts';
import { holdsCollection, liveSiblings, visibleSibling } from '../../model/causal/visibility.ts';
import type { Reply } from '../../redis/resp/reply.ts';
import { type CommandContext, type Handler, wallMsOf } from '../core/command.ts';
import { readEach } from '../keyspace/fan-out.ts';
import { HashView } from '../keyspace/hash-view.ts';
import { argument, firstKey } from '../protocol/arguments.ts';
import { Session, type WatchedKey } from '../session/session.ts';
import { atomicHandler, currentTransaction } from './atomic-handler.ts';
import { issueContentStamp } from './content-stamps.ts';
import { inDatabase, keyOperation } from './key-operations.ts';

const missingPrefix = 'nothing ';
const purgedPrefix = `${missingPrefix}:`;
const maxClockLeadMs = 60_000;
const commandName = Buffer.from('DYN.VERSION');

export function currentKeyVersion(
  call: CommandContext,
  db: number,
  key: Buffer,
): MaybePromise<string> {
  if (call.txn?.isRemote(key) === true) return inDatabase(call, db, () => remoteVersion(call, key));
  const owned = ownedCopy(key);
  return andThen(
    call.coordinator.readRecord(db, owned, { strict: call.policy.strict }),
    (record) => {
      if (record === undefined) return '';
      const lastGeneration =
        record.vv.length === 0 ? call.deps.keyspace.lastPurgedTimestamp(db, owned) : 0;
      if (lastGeneration > 0) return purgedPrefix + lastGeneration;
      const nowMs = wallMsOf(call);
      if (!holdsCollection(record) || visibleSibling(record, nowMs) === undefined) {
        return encodeVersion(record, nowMs);
      }
      const { txn } = call;
      if (txn === undefined)
        return andThen(version(contextForDb(call, db), [commandName, owned]), String);
      const elements = txn.anyElements(db, owned);
      // Ignore writes to earlier generations of the key, which only some owners may still remember.
      const writes = elements?.seen.filter((dot) => !coversDot(record.vv, dot)) ?? [];
      const expired = elements?.kind === 'hash' ? new HashView(call, elements).expiredCount : 0;
      const stamp = elements === undefined || expired > 0 ? '' : issueContentStamp(elements);
      const size = (elements?.size ?? 0) - expired;
      return `${encodeVersion(record, nowMs)} ${size}|${formatDots(writes)}|${stamp}`;
    },
  );
}

const remoteVersion = keyOperation('version', (call, key): string =>
  currentTransaction(call).once(() => currentKeyVersion(call, call.session.db, key)),
);

/**
 * True if the key changed between two versions. The record's version vector is not compared: an
 * owner that was down may know of additional older writes, and tombstones are eventually purged. It
 * is used only if the key is missing in both versions, to detect that it existed in between.
 * Element tombstones are purged too, so removals are detected by the element count.
 */
function versionsDiffer(before: string, now = ''): boolean {
  const isMissing = before.startsWith(missingPrefix) && now.startsWith(missingPrefix);
  if (isMissing) return hasExistedBetween(before, now);
  const [was, is] = [parseVersion(before), parseVersion(now)];
  if (was.state !== is.state) return true;
  if (was.stamp !== '' && was.stamp === is.stamp) return false;
  return was.size !== is.size || !is.writes.every((dot) => coversDot(was.writes, dot));
}

/** A write's timestamp can be lower than an earlier one from a node whose clock was ahead. */
function hasExistedBetween(before: string, now: string): boolean {
  const [newest, seen] = [newestTimestamp(before), parseDots(before)];
  const isNew = (dot: Dot): boolean =>
    dot.timestamp > newest - msToClockTicks(maxClockLeadMs) && !coversDot(seen, dot);
  return newestTimestamp(now) > newest || (seen.length > 0 && parseDots(now).some(isNew));
}

function parseDots(text: string): VersionVector {
  return [...text.matchAll(/(\d+):(\d+)/g)].map(([, actor, timestamp]) => ({
    actor: Number(actor),
    timestamp: Number(timestamp),
  }));
}

interface ParsedVersion {
  /** The key's siblings and visibility. */
  readonly state: string;
  readonly size: string | undefined;
  readonly writes: VersionVector;
  readonly stamp: string;
}

/** Splits a version into its parts, dropping the leading version vector. */
function parseVersion(version: string): ParsedVersion {
  const [head = '', dots = '', stamp = ''] = version.split('|');
  const [, siblings, isVisible, size] = head.split(' ');
  return { state: `${siblings} ${isVisible}`, size, writes: parseDots(dots), stamp };
}

function newestTimestamp(version: string): Timestamp {
  return Math.max(0, ...[...version.matchAll(/:(\d+)/g)].map(([, timestamp]) => Number(timestamp)));
}

/** DYN.VERSION. It runs as a transaction, on a node that has the key's elements. */
export const version: Handler = atomicHandler(
  (call, args): MaybePromise<Reply> => currentKeyVersion(call, call.session.db, argument(args, 1)),
  firstKey,
  () => {
    throw new RedisError('CLUSTERDOWN no node is available to read the elements of this key');
  },
  { isForwardable: true },
);

/** Creates a context for database `db` without changing the connection's selected database. */
function contextForDb(call: CommandContext, db: number): CommandContext {
  const { r, w, address, localAddress } = call.session;
  const session = new Session(0, address, localAddress, 0);
  return { ...call, session: Object.assign(session, { db, r, w }) };
}

/**
 * Encodes a record's state. Equal strings imply equal states, and the string changes when the value
 * expires.
 */
function encodeVersion(record: Record, nowMs: number): string {
  const seen = formatDots(record.vv);
  if (liveSiblings(record, nowMs).length === 0) return missingPrefix + seen;
  const siblingDots = formatDots(record.siblings.map(({ dot }) => dot));
  return `${seen} ${siblingDots} ${visibleSibling(record, nowMs) !== undefined}`;
}

function formatDots(dots: VersionVector): string {
  return dots.map(({ actor, timestamp }) => `${actor}:${timestamp}`).join(',');
}

/** True if any of the keys has changed since WATCH. */
export function watchedKeysChanged(
  call: CommandContext,
  watched: readonly WatchedKey[],
): MaybePromise<boolean> {
  if (watched.length === 0) return false;
  const keys = watched.map(({ key }) => key);
  const versions = readEach(call, keys, (key, index) =>
    currentKeyVersion(call, watched[index]?.db ?? 0, key),
  );
  return andThen(versions, (now) =>
    watched.some(({ version }, index) => versionsDiffer(version, now[index])),
  );
}
