/**
 * Encodes and applies the payload of pings and their replies, which
 * cluster/membership/peer-health.ts sends. The payload includes:
 *
 * - the boot nonce, so that peers can later confirm a clean shutdown (rule: actor lifetime)
 * - the wall clock, so that operators can see clock skew
 * - layout change progress (cluster/membership/topology.ts)
 * - storage batch numbers (cluster/membership/disk-rollback-detector.ts)
 * - flush timestamps, so that a node learns of any flush it missed
 * - the sender's capabilities (capabilities.ts)
 *
 *   u8 version 3 | boot nonce u48 | wall clock u48 (ms) | varints adopted, complete, reading,
 *   oldest | batch at open u48 | batch synced u48 | varint n | n times flush timestamp (7) |
 *   varint capabilities | varint term (terms.ts) | ring time u48 (ms) |
 *   varint 1 + round trip to the nearest member in ms, or 0 (remoteness.ts) |
 *   varint capabilities common to all members |
 *   u8 1 if the sender may have lost records (quorum/damage-tracker.ts) |
 *   u8 1 if this process has wiped its disk (replication/handoff/node-rebuild.ts) |
 *   u8 1 if its disk is full (full-disks.ts) | client endpoint (model/ring/client-endpoint.ts) |
 *   u8 1 if it holds hints of sloppy writes | u8 1 if it holds many hints (rule: catch up before coordinating)
 *
 * There is one flush timestamp per database, so n is also the sender's number of databases.
 *
 * Add new fields at the end, where older members ignore them, and to `stateVersion`.
 */

import { ByteReader } from '../../base/byte-reader.ts';
import { ByteWriter } from '../../base/byte-writer.ts';
import type { Timestamp } from '../../model/causal/hybrid-clock.ts';
import { type ClientEndpoint, readEndpoint } from '../../model/ring/client-endpoint.ts';
import { type FlushTimestamps, maxDatabases } from '../../storage/records/flush-timestamps.ts';
import type { Replica } from '../../storage/replica/replica.ts';
import type { DiskState } from '../membership/disk-rollback-detector.ts';
import type { PingReport } from '../membership/membership.ts';
import type { RingClock } from '../membership/ring-clock.ts';
import type { LayoutProgress } from '../membership/topology.ts';
import { type CapabilitySet, localCapabilities } from './capabilities.ts';
import { isCoordinatingTerm, type Term } from './terms.ts';

export interface PingsOptions {
  readonly bootNonce: number;
  readonly databases: { readonly current: number; raiseTo(count: number): void };
  /** This node's encoded client endpoint. */
  endpoint(): Buffer;
  /** This node's progress through layout changes. */
  trackers(): LayoutProgress;
  disk(): Omit<DiskState, 'nonce'> & Pick<PingReport, 'isWiped'>;
  /** Receives the disk state and layout progress from each ping. */
  onProgress(member: number, report: PingReport): void;
  /** This node's leadership term, which is odd while it coordinates. */
  term(): Term;
  /** Round-trip time to the nearest member, or undefined if unknown. */
  nearestMs(): number | undefined;
  /** The capabilities that all members support, as far as this node knows. */
  common(): CapabilitySet;
  /** True if this node may have lost records. */
  isDamaged(): boolean;
  isDiskFull?(): boolean;
  holdsSloppyWrites?(): boolean;
  hasHintBacklog?(): boolean;
  /** Receives the capabilities, term and health flags from each ping. */
  onAnnouncement(member: number, report: PeerAnnouncement): void;
}

export interface PeerAnnouncement {
  /** A random number chosen when the process starts. */
  readonly nonce: number;
  readonly capabilities: CapabilitySet;
  readonly isDiskFull?: true;
  readonly holdsSloppyWrites?: true;
  readonly hasHintBacklog?: true;
  readonly term: Term;
  /** Round-trip time from the sender to its nearest member, if known. */
  readonly nearestMs: number | undefined;
  readonly common: CapabilitySet;
  readonly isDamaged: boolean;
  readonly endpoint: ClientEndpoint;
}

const version = 3;
/** A clock that moves by this much against the monotonic clock is a change of state. */
const clockJumpMs = 100;

export class Pings {
  readonly #replica: Replica;
  readonly #clock: RingClock;
  readonly #options: PingsOptions;
  #encoded: Buffer | undefined;
  #encodedTimestamps: FlushTimestamps | undefined;
  #encodedDatabases = 0;
  #stateVersion = 0;
  #state: readonly unknown[] = [];
  /** The wall clock and ring time minus the monotonic time, when the state last changed. */
  #clocks = { wallMs: 0, ringMs: 0 };

  constructor(replica: Replica, clock: RingClock, options: PingsOptions) {
    this.#replica = replica;
    this.#clock = clock;
    this.#options = options;
  }

  /**
   * Returns a number that increases when the payload changes, other than by the passing of time, new
   * storage batches or new latency measurements.
   */
  stateVersion(): number {
    const options = this.#options;
    const { adopted, complete, reading, oldest } = options.trackers();
    const { synced, isWiped } = options.disk();
    const state = [
      adopted,
      complete,
      reading,
      oldest,
      synced > 0,
      isWiped,
      this.#replica.flushed,
      options.databases.current,
      options.term(),
      options.common(),
      options.isDamaged(),
      options.isDiskFull?.(),
      options.holdsSloppyWrites?.(),
      options.hasHintBacklog?.(),
      options.endpoint(),
    ];
    const nowMs = this.#clock.monotonicMs();
    const wallMs = this.#clock.local.wallMs() - nowMs;
    const ringMs = this.#clock.wallMs() - nowMs;
    const hasJumped =
      Math.abs(wallMs - this.#clocks.wallMs) > clockJumpMs ||
      Math.abs(ringMs - this.#clocks.ringMs) > clockJumpMs;
    if (hasJumped || state.some((value, index) => value !== this.#state[index])) {
      this.#stateVersion += 1;
      this.#state = state;
      this.#clocks = { wallMs, ringMs };
    }
    return this.#stateVersion;
  }

  body(): Buffer {
    // A state that only this payload reports must be corrected, even if it ends before the next check.
    this.stateVersion();
    const { flushed } = this.#replica;
    const databases = this.#options.databases.current;
    if (this.#encodedTimestamps !== flushed || this.#encodedDatabases !== databases) {
      this.#encodedTimestamps = flushed;
      this.#encodedDatabases = databases;
      const writer = new ByteWriter(8 * databases).varint(databases);
      for (let db = 0; db < databases; db += 1) writer.timestamp(flushed.of(db));
      this.#encoded = writer.finish();
    }
    const { adopted, complete, reading, oldest } = this.#options.trackers();
    const { opened, synced, isWiped } = this.#options.disk();
    const endpoint = this.#options.endpoint();
    return new ByteWriter(64 + 8 * databases + endpoint.length)
      .byte(version)
      .u48(this.#options.bootNonce)
      .u48(this.#clock.local.wallMs())
      .varint(adopted)
      .varint(complete)
      .varint(reading)
      .varint(oldest)
      .u48(opened)
      .u48(synced)
      .bytes(this.#encoded ?? Buffer.alloc(0))
      .varint(localCapabilities)
      .varint(this.#options.term())
      .u48(this.#clock.wallMs())
      .varint(Math.ceil((this.#options.nearestMs() ?? -1) + 1))
      .varint(this.#options.common())
      .byte(this.#options.isDamaged() ? 1 : 0)
      .byte(isWiped ? 1 : 0)
      .byte(this.#options.isDiskFull?.() === true ? 1 : 0)
      .bytes(endpoint)
      .byte(this.#options.holdsSloppyWrites?.() === true ? 1 : 0)
      .byte(this.#options.hasHintBacklog?.() === true ? 1 : 0)
      .finish();
  }

  receive(member: number, body: Buffer, sentAfterMs: number): void {
    const reader = new ByteReader('a ping', body);
    if (reader.byte() !== version) throw reader.error('has an unknown version');
    const nonce = reader.u48();
    const wallMs = reader.u48();
    const adopted = reader.varint();
    const complete = reader.varint();
    const progress = { adopted, complete, reading: reader.varint(), oldest: reader.varint() };
    const disk = { nonce, opened: reader.u48(), synced: reader.u48() };
    const flushTimestamps: Timestamp[] = [];
    for (let remaining = reader.varint(); remaining > 0; remaining -= 1)
      flushTimestamps.push(reader.timestamp());
    if (flushTimestamps.length > maxDatabases) throw reader.error('has too many databases');
    const capabilities = reader.varint();
    const term = reader.varint();
    const ringMs = reader.u48();
    const nearest = reader.varint();
    const nearestMs = nearest === 0 ? undefined : nearest - 1;
    const common = reader.varint();
    const isDamaged = reader.byte() === 1;
    const isWiped = reader.byte() === 1;
    const isDiskFull = reader.byte() === 1;
    const endpoint = readEndpoint(reader);
    const holdsSloppyWrites = !reader.isAtEnd && reader.byte() === 1;
    const hasHintBacklog = !reader.isAtEnd && reader.byte() === 1;
    this.#options.onProgress(member, { disk, isWiped, progress, sentAfterMs });
    this.#options.databases.raiseTo(flushTimestamps.length);
    for (const [db, timestamp] of flushTimestamps.entries())
      this.#replica.observeFlush(db, timestamp);
    this.#clock.record(
      member,
      { wallMs, ringMs, isServing: isCoordinatingTerm(term) },
      sentAfterMs,
    );
    this.#options.onAnnouncement(member, {
      nonce,
      capabilities,
      term,
      nearestMs,
      common,
      isDamaged,
      endpoint,
      ...(holdsSloppyWrites && { holdsSloppyWrites }),
      ...(hasHintBacklog && { hasHintBacklog }),
      ...(isDiskFull && { isDiskFull }),
    });
  }
}
