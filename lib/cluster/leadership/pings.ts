/**
 * What every ping and its answer carry, both ways (cluster/membership/peer-health.ts sends them): the nonce
 * of this start, for members that will vouch for a clean stop (rule: actor lifetime); the wall
 * clock, so that operators see an offset; how far the node is with the layouts
 * (cluster/membership/topology.ts), and its disk with its batches (cluster/membership/disk-memory.ts); the flush
 * stamps, so that a node that missed a flush hears of it; and what the node can do
 * (capabilities.ts).
 *
 *   u8 version 3 | boot nonce u48 | wall clock u48 (ms) | varints adopted, complete, reading,
 *   oldest | batch opened with u48 | batch synced u48 | varint n | n times flush stamp (7) |
 *   varint abilities | varint term (terms.ts) | time of the ring u48 (ms) | varint 1 + round trip
 *   to the nearest member in ms, or 0 (remoteness.ts) | varint abilities that all members have |
 *   u8 1 if it may lack records that it has held (common/damage.ts) | u8 1 if this process has
 *   emptied its disk (replication/handoff/refill.ts) | u8 1 if its disk is full (full-disks.ts) |
 *   client endpoint (model/ring/client-endpoint.ts)
 *
 * There is one flush stamp per database, so n is also the sender's number of databases.
 *
 * Nodes of the first release send nothing behind the flush stamps and ignore what is there, so this
 * is where a ping grows.
 */
import { ByteReader } from '../../base/byte-reader.ts';
import { ByteWriter } from '../../base/byte-writer.ts';
import type { Stamp } from '../../model/causal/stamp-clock.ts';
import { type ClientEndpoint, readEndpoint } from '../../model/ring/client-endpoint.ts';
import { databasesMax, type FlushStamps } from '../../storage/records/flush-stamps.ts';
import type { Replica } from '../../storage/replica/replica.ts';
import type { DiskState } from '../membership/disk-memory.ts';
import type { Said } from '../membership/membership.ts';
import type { RingClock } from '../membership/ring-clock.ts';
import type { Trackers } from '../membership/topology.ts';
import { type Abilities, ownAbilities } from './capabilities.ts';
import { coordinatesIn, firstTerm, type Term } from './terms.ts';

export interface PingsOptions {
  readonly bootNonce: number;
  readonly databases: { readonly current: number; raiseTo(count: number): void };
  /** This node's encoded client endpoint. */
  endpoint(): Buffer;
  /** How far this node is with the layouts. */
  trackers(): Trackers;
  disk(): Omit<DiskState, 'nonce'> & Pick<Said, 'isEmptied'>;
  /** Told of what is in every ping of a member. */
  heard(member: number, said: Said): void;
  /** Whether this node coordinates. */
  term(): Term;
  /** The round trip to the nearest member; undefined: not known. */
  nearestMs(): number | undefined;
  /** What all members can do, as far as this node knows. */
  common(): Abilities;
  /** Whether this node may lack records that it has held. */
  isDamaged(): boolean;
  isDiskFull?(): boolean;
  /** Told what each ping of a member says of its process. */
  announced(member: number, said: Announced): void;
}

export interface Announced {
  /** Drawn at the start of the process. */
  readonly nonce: number;
  readonly abilities: Abilities;
  readonly isDiskFull?: true;
  readonly term: Term;
  /** See `PingsOptions`. */
  readonly nearestMs: number | undefined;
  readonly common: Abilities;
  readonly isDamaged: boolean;
  /** Absent from the pings of older versions. */
  readonly endpoint?: ClientEndpoint;
}

const version = 3;

export class Pings {
  readonly #replica: Replica;
  readonly #clock: RingClock;
  readonly #options: PingsOptions;
  #encoded: Buffer | undefined;
  #encodedStamps: FlushStamps | undefined;
  #encodedDatabases = 0;

  constructor(replica: Replica, clock: RingClock, options: PingsOptions) {
    this.#replica = replica;
    this.#clock = clock;
    this.#options = options;
  }

  body(): Buffer {
    const { flushed } = this.#replica;
    const databases = this.#options.databases.current;
    if (this.#encodedStamps !== flushed || this.#encodedDatabases !== databases) {
      this.#encodedStamps = flushed;
      this.#encodedDatabases = databases;
      const writer = new ByteWriter(8 * databases).varint(databases);
      for (let db = 0; db < databases; db += 1) writer.stamp(flushed.of(db));
      this.#encoded = writer.done();
    }
    const { adopted, complete, reading, oldest } = this.#options.trackers();
    const { opened, synced, isEmptied } = this.#options.disk();
    const endpoint = this.#options.endpoint();
    return new ByteWriter(64 + 8 * databases + endpoint.length)
      .byte(version)
      .u48(this.#options.bootNonce)
      .u48(this.#clock.own.wallMs())
      .varint(adopted)
      .varint(complete)
      .varint(reading)
      .varint(oldest)
      .u48(opened)
      .u48(synced)
      .bytes(this.#encoded ?? Buffer.alloc(0))
      .varint(ownAbilities)
      .varint(this.#options.term())
      .u48(this.#clock.wallMs())
      .varint(Math.ceil((this.#options.nearestMs() ?? -1) + 1))
      .varint(this.#options.common())
      .byte(this.#options.isDamaged() ? 1 : 0)
      .byte(isEmptied ? 1 : 0)
      .byte(this.#options.isDiskFull?.() === true ? 1 : 0)
      .bytes(endpoint)
      .done();
  }

  hear(member: number, body: Buffer, sentAfterMs: number): void {
    const reader = new ByteReader('a ping', body);
    if (reader.byte() !== version) throw reader.error('has a version that this node does not know');
    const nonce = reader.u48();
    const wallMs = reader.u48();
    const adopted = reader.varint();
    const complete = reader.varint();
    const trackers = { adopted, complete, reading: reader.varint(), oldest: reader.varint() };
    const disk = { nonce, opened: reader.u48(), synced: reader.u48() };
    const flushStamps: Stamp[] = [];
    for (let left = reader.varint(); left > 0; left -= 1) flushStamps.push(reader.stamp());
    if (flushStamps.length > databasesMax) throw reader.error('has too many databases');
    const { abilities, term } = readAbilities(reader);
    // Members that know no ring time go by their wall clocks.
    const ringMs = reader.isAtEnd ? wallMs : reader.u48();
    const nearest = reader.isAtEnd ? 0 : reader.varint();
    const nearestMs = nearest === 0 ? undefined : nearest - 1;
    const common = reader.isAtEnd ? 0 : reader.varint();
    const isDamaged = !reader.isAtEnd && reader.byte() === 1;
    // Older nodes do not say it, and count as emptied while they fill themselves anew.
    const isEmptied = reader.isAtEnd ? complete < trackers.reading : reader.byte() === 1;
    const isDiskFull = !reader.isAtEnd && reader.byte() === 1;
    const optional = reader.isAtEnd ? {} : { endpoint: readEndpoint(reader) };
    this.#options.heard(member, { disk, isEmptied, trackers, sentAfterMs });
    this.#options.databases.raiseTo(flushStamps.length);
    for (const [db, stamp] of flushStamps.entries()) this.#replica.hearFlush(db, stamp);
    this.#clock.hear(member, { wallMs, ringMs, isServing: coordinatesIn(term) }, sentAfterMs);
    this.#options.announced(member, {
      nonce,
      abilities,
      term,
      nearestMs,
      common,
      isDamaged,
      ...optional,
      ...(isDiskFull && { isDiskFull }),
    });
  }
}

/** A node of the first release coordinates from the moment in which it is there. */
function readAbilities(reader: ByteReader): Pick<Announced, 'abilities' | 'term'> {
  if (reader.isAtEnd) return { abilities: 0, term: firstTerm };
  return { abilities: reader.varint(), term: reader.varint() };
}
