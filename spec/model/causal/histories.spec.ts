/**
 * Checks the record operations against an oracle that tracks full causal histories as explicit sets
 * of writes. Each replica has a set of seen writes, each write lists the writes that it supersedes,
 * and a value is live unless a seen write supersedes it. The oracle uses no vectors, dots or
 * timestamps.
 */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { HybridClock } from '../../../lib/model/causal/hybrid-clock.ts';
import {
  emptyRecord,
  mergeRecords,
  putCoveringAll,
  putSibling,
  type Record,
  removeSiblings,
  replaceSibling,
  type Sibling,
  siblingKind,
} from '../../../lib/model/causal/record.ts';
import { decodeRecord, recordBytes, writeRecord } from '../../../lib/model/causal/record-codec.ts';
import {
  compareVersions,
  coversDot,
  emptyVersionVector,
  joinVectors,
  type VersionVector,
} from '../../../lib/model/causal/version-vector.ts';

type Seen = ReadonlySet<number>;

interface Write {
  readonly sibling: Sibling;
  readonly supersedes: Seen;
}

/** A replica's state in two forms: the real record and the oracle's explicit sets. */
interface ReplicaState {
  readonly record: Record;
  readonly seen: Seen;
  /** For each delete seen, the set of writes that it removed. */
  readonly deletes: readonly Seen[];
}

interface Context {
  readonly vv: VersionVector;
  readonly seen: Seen;
}

interface Replica {
  actor: number;
  readonly clock: HybridClock;
  state: ReplicaState;
}

const emptyState: ReplicaState = { record: emptyRecord, seen: new Set(), deletes: [] };
const emptyContext: Context = { vv: emptyVersionVector, seen: new Set() };

const union = (...sets: readonly Seen[]): Seen => new Set(sets.flatMap((set) => [...set]));
const isSubset = (a: Seen, b: Seen) => [...a].every((id) => b.has(id));

class Harness {
  readonly #replicas: Replica[];
  readonly #writes: Write[] = [];
  readonly #sent: ReplicaState[] = [];
  readonly #contexts: Context[] = [emptyContext];
  #nextActor: number;

  constructor(replicas: number) {
    this.#replicas = Array.from({ length: replicas }, (_, actor) => ({
      actor,
      clock: new HybridClock(0),
      state: emptyState,
    }));
    this.#nextActor = replicas;
  }

  /**
   * Runs one step. The tuple selects the action, the replica, an earlier message or context, and
   * the wall time.
   */
  step([action, replicaIndex, choice, wallMs]: readonly [number, number, number, number]): void {
    const replica = pick(this.#replicas, replicaIndex);
    const context = pick(this.#contexts, choice);
    const { record, seen, deletes } = replica.state;
    switch (action) {
      case 0: // Deliver an arbitrarily old message through the codec.
        if (this.#sent.length > 0) this.#receive(replica, pick(this.#sent, choice), wallMs);
        break;
      case 1: // A client reads and saves the context.
        this.#contexts.push({ vv: record.vv, seen });
        break;
      case 2: // Merge two contexts.
        this.#contexts.push({
          vv: joinVectors(context.vv, record.vv),
          seen: union(context.seen, seen),
        });
        break;
      case 3: {
        const sibling = this.#write(replica, context.seen, wallMs);
        const more = [context.seen, this.#singleton(sibling)];
        this.#update(replica, putSibling(record, context.vv, sibling), more, deletes);
        break;
      }
      case 4: {
        const sibling = this.#write(replica, seen, wallMs);
        this.#update(replica, putCoveringAll(record, sibling), [this.#singleton(sibling)], deletes);
        break;
      }
      case 5: // Delete using a saved context.
        this.#update(
          replica,
          removeSiblings(record, context.vv),
          [context.seen],
          [...deletes, context.seen],
        );
        break;
      case 6: {
        // Replace a single sibling, as EXPIRE does.
        const old = record.siblings[choice % Math.max(1, record.siblings.length)];
        if (old === undefined) break;
        const sibling = this.#write(replica, this.#singleton(old), wallMs);
        const replaced = replaceSibling(record, old.dot, sibling);
        this.#update(replica, replaced, [this.#singleton(sibling)], deletes);
        break;
      }
      default: // Start a new epoch, in which the node writes under a new actor.
        replica.actor = this.#nextActor;
        this.#nextActor += 1;
    }
    this.#sent.push(replica.state);
    this.#check(replica.state);
  }

  /** Delivers all messages to every replica, each in a different order, and checks convergence. */
  converge(): void {
    this.#replicas.forEach((replica, index) => {
      const rotated = [...this.#sent.slice(index * 3), ...this.#sent.slice(0, index * 3)];
      for (const state of index % 2 === 0 ? rotated : rotated.reverse()) {
        this.#receive(replica, state, 0);
      }
      this.#check(replica.state);
      const first = pick(this.#replicas, 0).state.record;
      expect(encoded(replica.state.record)).to.deep.equal(encoded(first));
    });
  }

  #receive(replica: Replica, sent: ReplicaState, wallMs: number): void {
    const local = replica.state;
    const bytes = encoded(sent.record);
    const record = decodeRecord(bytes);
    for (const { timestamp } of record.vv) replica.clock.observe(timestamp, wallMs);
    replica.state = {
      record: mergeRecords(local.record, record),
      seen: union(local.seen, sent.seen),
      deletes: [...new Set([...local.deletes, ...sent.deletes])],
    };
  }

  #write(replica: Replica, supersedes: Seen, wallMs: number): Sibling {
    const dot = { actor: replica.actor, timestamp: replica.clock.tick(wallMs) };
    const bytes = Buffer.from(`${this.#writes.length}`);
    const kind = wallMs % 5 === 0 ? siblingKind.tombstone : siblingKind.value;
    const sibling = { dot, order: dot.timestamp, kind, expireAtMs: 0, bytes };
    this.#writes.push({ sibling, supersedes });
    return sibling;
  }

  #update(replica: Replica, record: Record, more: readonly Seen[], deletes: readonly Seen[]): void {
    replica.state = { record, seen: union(replica.state.seen, ...more), deletes };
  }

  #singleton(sibling: Sibling): Seen {
    return new Set([this.#idOf(sibling)]);
  }

  #idOf(sibling: Sibling): number {
    return Number(sibling.bytes.toString());
  }

  #check({ record, seen, deletes }: ReplicaState): void {
    const superseded = union(
      ...[...seen].map((id) => pick(this.#writes, id).supersedes),
      ...deletes,
    );
    const live = [...seen].filter((id) => !superseded.has(id));
    expect(record.siblings.map((sibling) => this.#idOf(sibling))).to.have.members(live);
    this.#writes.forEach(({ sibling }, id) => {
      expect(coversDot(record.vv, sibling.dot)).to.equal(seen.has(id));
    });
    for (const context of this.#contexts.slice(-3)) {
      const [inC, inMine] = [isSubset(seen, context.seen), isSubset(context.seen, seen)];
      const expected = inC ? (inMine ? 'equal' : 'before') : inMine ? 'after' : 'concurrent';
      expect(compareVersions(record.vv, context.vv)).to.equal(expected);
    }
  }
}

function pick<T>(items: readonly T[], index: number): T {
  const item = items[index % items.length];
  if (item === undefined) throw new Error('cannot pick from an empty list');
  return item;
}

function encoded(record: Record): Buffer {
  const bytes = Buffer.alloc(recordBytes(record));
  expect(writeRecord(bytes, 0, record)).to.equal(bytes.length);
  return bytes;
}

describe('record operations over random histories', () => {
  it('never drops a concurrent write or keeps a superseded one', async () => {
    const instant = fc.nat({ max: 3000 }).map((ms) => 1_800_000_000_000 + ms);
    const step = fc.tuple(fc.nat({ max: 7 }), fc.nat(), fc.nat(), instant);
    await fc.assert(
      fc.property(
        fc.integer({ min: 2, max: 4 }),
        fc.array(step, { minLength: 5, maxLength: 40, size: 'max' }),
        (replicas, steps) => {
          const harness = new Harness(replicas);
          for (const each of steps) harness.step(each);
          harness.converge();
        },
      ),
      { numRuns: 600 },
    );
  });

  it('converges for 500 actors on one key in any merge order', async () => {
    const dotOf = (index: number) => ({ actor: (index * 7919) % 500, timestamp: index + 1 });
    const records = Array.from({ length: 500 }, (_, index) => {
      const dot = dotOf(index);
      const sibling = { dot, order: dot.timestamp, kind: siblingKind.value, expireAtMs: 0 };
      const written = putCoveringAll(emptyRecord, { ...sibling, bytes: Buffer.from(`${index}`) });
      // A third of the actors have seen a neighbour's write and superseded it.
      return index % 3 === 0 ? removeSiblings(written, [dotOf((index * 31 + 1) % 500)]) : written;
    });
    const all = encoded(records.reduce(mergeRecords));
    await fc.assert(
      fc.property(fc.shuffledSubarray(records, { minLength: 500 }), fc.nat(), (order, seed) => {
        const heap = [...order];
        for (let turn = seed; heap.length > 1; turn += 7919) {
          const [a] = heap.splice(turn % heap.length, 1);
          const [b] = heap.splice((turn * 31) % heap.length, 1);
          if (a !== undefined && b !== undefined) heap.push(mergeRecords(a, b));
        }
        expect(encoded(heap[0] ?? emptyRecord).equals(all)).to.equal(true);
      }),
      { numRuns: 20 },
    );
  });

  it('keeps 100 blind writes as 100 siblings until a write supersedes them all', () => {
    const clock = new HybridClock(0);
    let record = emptyRecord;
    const write = (context: VersionVector) => {
      const dot = { actor: 7, timestamp: clock.tick(1_800_000_000_000) };
      const sibling = { dot, order: dot.timestamp, kind: siblingKind.value, expireAtMs: 0 };
      record = putSibling(record, context, { ...sibling, bytes: Buffer.from('x') });
    };
    for (let count = 0; count < 100; count += 1) write(emptyVersionVector);
    expect(record.siblings).to.have.length(100);
    write(record.vv);
    expect(record.siblings).to.have.length(1);
  });
});
