/**
 * Observes every batch written to any disk of the ring and reports violations immediately:
 *
 *   I2   a sibling is removed only by a causally later write, or together with a whole row that
 *        the node no longer owns and that every owner has on disk
 *   I3   one request produces one write
 *   I10  a dot identifies the same content on all nodes at all times
 *   I11  an actor writes a key only on a node that knows all its earlier writes to that key
 *   I15  every stored value comes from a client operation that was not refused
 *   I18  a counter never exceeds the number of increments sent
 *   I21  nothing is written after a failed batch until the storage is reopened
 *   I25  a node's timestamps always increase, even across restarts
 */

import { fromMapKey, mapKey } from '../../lib/base/bytes.ts';
import type { Timestamp } from '../../lib/model/causal/hybrid-clock.ts';
import {
  emptyRecord,
  type Record,
  type Sibling,
  siblingKind,
} from '../../lib/model/causal/record.ts';
import {
  coversDot,
  joinVectors,
  type VersionVector,
  withDot,
} from '../../lib/model/causal/version-vector.ts';
import { decodeBatchRow } from '../../lib/storage/engine/batch-row.ts';
import { keyFamilies, nodeMetadataKey, parseDataKey } from '../../lib/storage/engine/keys.ts';
import { isRowIntact, rowBodyEnd, rowBodyStart } from '../../lib/storage/engine/row.ts';
import type { RowChange } from '../../lib/storage/engine/storage.ts';
import { FlushTimestamps, flushMetaName } from '../../lib/storage/records/flush-timestamps.ts';
import { decodeRecordRow, type StoredRecord } from '../../lib/storage/records/stored-record.ts';
import { formatDot, KeyHistory, type KnownWrite, siblingContent } from './key-history.ts';
import type { SimStorage } from './sim-storage.ts';

/** The ledger's view of client operations: their state and the versions that they may supersede. */
export interface IssuedOperations {
  /** Returns undefined if no such operation has started. */
  stateOf(operation: number): 'open' | 'acknowledged' | 'refused' | 'uncertain' | undefined;
  /** Returns the causal context if the operation is a DYN.PUT. */
  contextOf(operation: number): VersionVector | undefined;
  /** True if the operation must produce at most one write. */
  writesOnce(operation: number): boolean;
  incrementsStarted(key: string): number;
  /** When the oldest operation started that may still change the key, or infinity if there is none. */
  undecidedSinceMs(key: string): number;
}

const hintTargetBytes = 20;
const none: ReadonlySet<string> = new Set();
const flushName = mapKey(nodeMetadataKey(flushMetaName));

export interface WatchedMachine {
  readonly host: string;
  readonly disk: SimStorage;
  /** True once the machine is no longer part of the ring. */
  hasLeft?(): boolean;
}

interface DiskState {
  readonly node: string;
  readonly disk: SimStorage;
  /** The disk's open count at the last observed batch, used to detect a reopen. */
  openings: number;
  /**
   * The timestamp ceiling on the disk when it was opened. The node's own writes up to this
   * timestamp may have been lost locally and later restored by peers.
   */
  floor: Timestamp;
  lastTimestamp: Timestamp;
  /** The values of `lastTimestamp` after earlier batches. */
  readonly earlier: { readonly timestamp: Timestamp; readonly sinceMs: number }[];
}

export interface LedgerOptions {
  readonly siblingLimit: number;
  /** Ordered commit stores a record once it is chosen, which can be long after its execution. */
  isOrdered?(): boolean;
  nowMs(): number;
  /** True if the node may delete its whole record of the key. */
  mayDrop(host: string, key: string, record: Record): boolean;
  /** Called when a node deletes a hint, whose data must by then be on another node. */
  onHintDeleted(host: string, hint: string, record: Record): void;
  /** Called when a node prunes entries from a version vector. */
  onPruned(host: string, key: string, prunedDots: VersionVector): void;
  /** Called when a node is about to store a sibling that it has not seen before. */
  onNewSibling(where: string, history: KeyHistory, sibling: Sibling): void;
  reportViolation(invariant: string, text: string): void;
  /** Records that the run reached a rare state, for coverage. */
  mark(name: string): void;
}

export class WriteLedger {
  readonly #issued: IssuedOperations;
  readonly #crc32: (bytes: Uint8Array, seed?: number) => number;
  readonly #reportViolation: (invariant: string, text: string) => void;
  readonly #options: LedgerOptions;
  /** The write history of each client key. */
  readonly keys = new Map<string, KeyHistory>();
  readonly #names = new Map<string, string>();
  /** Maps a record's row name to the names of all hint rows ever written for it. */
  readonly #hints = new Map<string, Set<string>>();
  /**
   * Hosts restored from a stale backup. They cannot learn which timestamps they issued after the
   * backup, and they may discard all restored data in order to rebuild.
   */
  readonly restored = new Set<string>();
  /** Hosts that have been cloned. Peers that talked to the clone treat them as stale backups. */
  readonly copied = new Set<string>();
  /** The highest flush timestamp submitted to any disk. */
  flushedUpTo: Timestamp = 0;

  constructor(
    issued: IssuedOperations,
    crc32: (bytes: Uint8Array, seed?: number) => number,
    options: LedgerOptions,
  ) {
    this.#issued = issued;
    this.#crc32 = crc32;
    this.#options = options;
    this.#reportViolation = options.reportViolation;
  }

  watch(
    { host, disk, hasLeft }: WatchedMachine,
    onBatch: (changes: readonly RowChange[]) => void,
  ): void {
    const watched: DiskState = {
      node: host,
      disk,
      openings: 0,
      floor: 0,
      lastTimestamp: 0,
      earlier: [],
    };
    disk.onBatch = (changes) => {
      if (hasLeft?.() === true) return;
      if (disk.isMisframed)
        this.#reportViolation('I21', `${host} kept writing after a failed batch`);
      onBatch(changes);
      if (watched.openings !== disk.openCount) {
        watched.openings = disk.openCount;
        // The disk may have lost the most recent ceiling.
        watched.floor = Math.max(this.#ceilingOf(disk), watched.lastTimestamp);
      }
      this.#checkBatch(watched, changes);
    };
  }

  #ceilingOf({ rows }: SimStorage): Timestamp {
    let ceiling = 0;
    for (const [name, row] of rows) {
      if (!name.startsWith('b')) continue;
      const batch = decodeBatchRow(fromMapKey(name), row, this.#crc32);
      ceiling = Math.max(ceiling, batch?.ceiling ?? 0);
    }
    return ceiling;
  }

  historyOf(key: string): KeyHistory {
    let history = this.keys.get(key);
    if (history === undefined) {
      history = new KeyHistory();
      this.keys.set(key, history);
    }
    return history;
  }

  /** Returns the row name of a key's record, or undefined if the key was never written. */
  dataNameOf(key: string): string | undefined {
    return this.#names.get(key);
  }

  /** Returns the row names under which hints for a record may be stored. */
  hintNamesOf(dataName: string): ReadonlySet<string> {
    return this.#hints.get(dataName) ?? none;
  }

  get hintNames(): string[] {
    return [...this.#hints.values()].flatMap((names) => [...names]);
  }

  /** Decodes a row. Returns undefined if it is missing or corrupt. */
  decode(name: string, row: Buffer | undefined): StoredRecord | undefined {
    if (row === undefined || !isRowIntact(fromMapKey(name), row, this.#crc32)) return undefined;
    return decodeRecordRow(row);
  }

  #checkBatch(watched: DiskState, changes: readonly RowChange[]): void {
    const newer = new Map<string, Buffer | undefined>();
    for (const { key, row } of changes) {
      const family = key[0];
      if (family === keyFamilies.meta) this.#recordFlush(mapKey(key), row);
      if (family !== keyFamilies.data && family !== keyFamilies.hint) continue;
      const name = mapKey(key);
      const before = newer.has(name) ? newer.get(name) : watched.disk.rows.get(name);
      newer.set(name, row);
      const [old, next] = [this.decode(name, before), this.decode(name, row)];
      const isRepair = before !== undefined && old === undefined && next !== undefined;
      if (isRepair) this.#options.mark('corrupt record repaired');
      this.#checkChange(watched, name, old, next);
    }
    // Timestamps may be out of order within a batch: a transaction can write A, B and A again.
    if (watched.lastTimestamp !== watched.earlier.at(-1)?.timestamp)
      watched.earlier.push({ timestamp: watched.lastTimestamp, sinceMs: this.#options.nowMs() });
  }

  #recordHint(name: string): void {
    const names = this.#hints.get(dataName(name)) ?? new Set();
    names.add(name);
    this.#hints.set(dataName(name), names);
  }

  #recordFlush(name: string, row: Buffer | undefined): void {
    if (name !== flushName || row === undefined) return;
    const timestamps = FlushTimestamps.decode(row.subarray(rowBodyStart, rowBodyEnd(row)));
    this.flushedUpTo = Math.max(this.flushedUpTo, timestamps.of(0));
  }

  #checkChange(
    watched: DiskState,
    name: string,
    before: StoredRecord | undefined,
    after: StoredRecord | undefined,
  ): void {
    const key = clientKeyOfRow(name);
    this.#names.set(key, name.startsWith('h') ? dataName(name) : name);
    if (name.startsWith('h')) this.#recordHint(name);
    const history = this.historyOf(key);
    const old = before?.record ?? emptyRecord;
    const next = after?.record ?? emptyRecord;
    const tombstones = next.siblings.filter(({ kind }) => kind === siblingKind.tombstone).length;
    if (tombstones > 0 && tombstones < next.siblings.length) {
      this.#options.mark('a tombstone beside a value');
    }
    const where = `${watched.node} ${name.startsWith('h') ? 'hint of ' : ''}${key}`;
    for (const sibling of next.siblings) {
      if (!coversDot(old.vv, sibling.dot)) this.#options.onNewSibling(where, history, sibling);
      const known = history.find(sibling.dot);
      if (known !== undefined && known.content !== siblingContent(sibling)) {
        this.#reportViolation(
          'I10',
          `${where}: ${formatDot(sibling.dot)} identifies both ${known.content} and ` +
            `${siblingContent(sibling)}`,
        );
      }
      const write =
        known ?? this.#checkNewWrite(where, key, history.add(sibling, this.#options.nowMs()));
      // A write from before the last reopen may have been lost here and restored by a peer. It is
      // then already known from that peer's disk, and is not a new local write.
      const isMine =
        after?.localActors.actors.includes(sibling.dot.actor) === true &&
        (known === undefined || sibling.dot.timestamp > watched.floor);
      if (isMine && !coversDot(old.vv, sibling.dot)) {
        write.host ??= watched.node;
        if (known === undefined) {
          this.#checkTimestamp(watched, where, key, write);
          write.madeInHint = name.startsWith('h');
          this.#checkSiblingLimit(where, write, [old, next]);
        }
        if (write.claims === undefined) this.#recordClaims(where, history, write, [old, next]);
      }
    }
    if (after === undefined) history.vanishedAtMs = this.#options.nowMs();
    if (after === undefined && name.startsWith('h')) {
      this.#options.onHintDeleted(watched.node, name, old);
      return;
    }
    if (after === undefined && this.#options.mayDrop(watched.node, key, old)) return;
    const prunedDots = old.vv.filter(({ actor }) =>
      next.vv.every((entry) => entry.actor !== actor),
    );
    if (prunedDots.length > 0 && after !== undefined)
      this.#options.onPruned(watched.node, key, prunedDots);
    for (const { dot } of old.siblings) {
      if (next.siblings.some((sibling) => formatDot(sibling.dot) === formatDot(dot))) continue;
      const write = history.find(dot);
      if (write === undefined || write.order <= this.flushedUpTo) continue;
      if (history.isSuperseded(write, next.vv)) continue;
      this.#reportViolation(
        'I2',
        `${where}: ${formatDot(dot)} '${write.text}' was removed without being superseded`,
      );
    }
  }

  /** Checks a write when it first appears on any disk. */
  #checkNewWrite(where: string, key: string, write: KnownWrite): KnownWrite {
    for (const operation of write.operations) {
      const state = this.#issued.stateOf(operation);
      if (state === undefined || state === 'refused') {
        this.#reportViolation(
          'I15',
          `${where}: '${write.text}' was written by ${state ?? 'no'} operation`,
        );
      }
    }
    // A TTL change keeps the value's order, which may equal its own timestamp from another node.
    const isNew = write.order === write.dot.timestamp && write.expireAtMs === 0;
    const last = write.operations.at(-1);
    if (new Set(write.operations).size < write.operations.length) {
      this.#reportViolation('I3', `${where}: '${write.text}' contains the same operation twice`);
    }
    if (last !== undefined && isNew) {
      if (write.operations.length === 1) write.claims = this.#issued.contextOf(last);
      const same = this.historyOf(key)
        .writesOf(last)
        .filter(({ order, dot, expireAtMs, operations }) => {
          return order === dot.timestamp && expireAtMs === 0 && operations.at(-1) === last;
        });
      if (same.length > 1 && this.#issued.writesOnce(last)) {
        this.#reportViolation('I3', `${where}: operation ${last} made ${same.length} writes`);
      }
    }
    if (key.startsWith('counter') && Number(write.text) > this.#issued.incrementsStarted(key)) {
      this.#reportViolation(
        'I18',
        `${where}: counter value ${write.text} exceeds the number of increments sent`,
      );
    }
    return write;
  }

  /** Checks that a coordinator enforces the sibling limit (invariant I14). Merges may exceed it. */
  #checkSiblingLimit(
    where: string,
    { operations }: KnownWrite,
    [old, next]: readonly [Record, Record],
  ): void {
    const [before, after] = [old.siblings.length, next.siblings.length];
    const context = this.#issued.contextOf(operations.at(-1) ?? -1);
    if (context === undefined) return;
    // The same batch may also contain siblings merged from other replicas.
    const isOnlyNewSibling =
      next.siblings.filter(({ dot }) => !coversDot(old.vv, dot)).length === 1;
    if (isOnlyNewSibling && after > Math.max(before, this.#options.siblingLimit)) {
      this.#reportViolation(
        'I14',
        `${where}: a write raised the sibling count from ${before} to ${after}`,
      );
    }
    if (old.siblings.filter(({ dot }) => coversDot(context, dot)).length >= 3) {
      this.#options.mark('3 siblings merged by one write');
    }
  }

  /** A write must be later than all that its node had stored when the write can first have executed. */
  #checkTimestamp(watched: DiskState, where: string, key: string, { dot }: KnownWrite): void {
    const executedAtMs = this.#options.isOrdered?.()
      ? this.#issued.undecidedSinceMs(key)
      : Number.POSITIVE_INFINITY;
    const before =
      watched.earlier.findLast(({ sinceMs }) => sinceMs < executedAtMs)?.timestamp ?? 0;
    if (dot.timestamp <= before && !this.restored.has(watched.node))
      this.#reportViolation(
        'I25',
        `${where}: timestamp ${dot.timestamp} was issued after ${before}`,
      );
    watched.lastTimestamp = Math.max(watched.lastTimestamp, dot.timestamp);
  }

  /** A coordinator knows such a write from its proposal, but never stores it. */
  #wasFlushedInFlight(history: KeyHistory, dot: KnownWrite['dot']): boolean {
    const isUnstored =
      this.#options.isOrdered?.() === true && history.find(dot)?.host === undefined;
    return isUnstored && dot.timestamp <= this.flushedUpTo;
  }

  /**
   * Records the versions that a write may supersede when its coordinator stores it, and checks I11.
   */
  #recordClaims(
    where: string,
    history: KeyHistory,
    write: KnownWrite,
    [old, next]: readonly [Record, Record],
  ): void {
    const { actor } = write.dot;
    const earlier = history.previousDot(write.dot);
    const isKnown =
      earlier === undefined ||
      this.#wasFlushedInFlight(history, earlier) ||
      coversDot(joinVectors(old.vv, history.purged), earlier);
    if (!isKnown) {
      this.#reportViolation(
        'I11',
        `${where}: ${formatDot(write.dot)} was written without knowing the earlier ` +
          `${formatDot(earlier)} of its actor`,
      );
    }
    const others = next.vv.filter((entry) => entry.actor !== actor);
    const own = old.vv.find((entry) => entry.actor === actor);
    write.claims = own === undefined ? others : withDot(others, own);
  }
}

/** Returns the client key of a data or hint row. */
export function clientKeyOfRow(name: string): string {
  const bytes = fromMapKey(name.startsWith('h') ? dataName(name) : name);
  return parseDataKey(bytes).key.toString('latin1');
}

/** Returns the id of a hint's target node. */
export function hintTargetOf(hint: string): string {
  return Buffer.from(hint.slice(1, 1 + hintTargetBytes), 'latin1').toString('hex');
}

/** Returns the name of the data row that corresponds to a hint row. */
function dataName(hint: string): string {
  return String.fromCharCode(keyFamilies.data) + hint.slice(1 + hintTargetBytes);
}
