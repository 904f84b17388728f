import { expect } from 'chai';
import { emptyBytes } from '../../../lib/base/bytes.ts';
import { peerKinds } from '../../../lib/cluster/transport/peer-messages.ts';
import { PeerError } from '../../../lib/cluster/transport/transport.ts';
import { plainSibling, putCoveringAll, siblingKind } from '../../../lib/model/causal/record.ts';
import { SlotSet, slotSetBytes } from '../../../lib/model/ring/slot-set.ts';
import { Reaper } from '../../../lib/replication/antientropy/reaper.ts';
import { ReaperClient } from '../../../lib/replication/antientropy/reaper-client.ts';
import type { ReaperDeps } from '../../../lib/replication/antientropy/reaper-deps.ts';
import { decodePurgeEntries } from '../../../lib/replication/antientropy/reaper-messages.ts';
import { ReaperService } from '../../../lib/replication/antientropy/reaper-service.ts';
import { elementRecordKey, type RecordKey } from '../../../lib/storage/records/record-key.ts';
import { Sweeper } from '../../../lib/storage/replica/sweeper.ts';
import { VirtualTime } from '../../sim/virtual-time.ts';
import { ReplicaHarness, recordKeyOf, setMutation } from '../../storage/replica/replica-harness.ts';

const graceMs = 90_000;
/** The longest pause between two slices of background work. */
const pauseMs = 100;

interface ReaperHarness {
  readonly harness: ReplicaHarness;
  readonly service: ReaperService;
  readonly fail: Set<number>;
  /** The keys that the other owner was told to purge, in order. */
  readonly purged: Buffer[];
}

/** Starts a reaper on a replica with `deadCount` tombstones. */
async function startWithTombstones(deadCount: number): Promise<ReaperHarness> {
  const harness = await ReplicaHarness.started(1);
  await writeTombstones(harness, deadCount);
  return startReaper(harness, []);
}

async function writeTombstones(harness: ReplicaHarness, deadCount: number): Promise<void> {
  const writes = Array.from({ length: deadCount }, (_, index) =>
    harness.replica.mutate(recordKeyOf(`gone:${index}`), (current) => {
      const sibling = {
        ...plainSibling(current.issue(current.vv), emptyBytes),
        kind: siblingKind.tombstone,
      };
      return { record: putCoveringAll(current, sibling), result: undefined };
    }),
  );
  await harness.run(Promise.all(writes));
}

/**
 * Starts a reaper that is the preferred coordinator of every slot, with a co-owner that confirms
 * every request. The co-owner reports hints for the keys in `hinted`.
 */
function startReaper(harness: ReplicaHarness, hinted: readonly RecordKey[]): ReaperHarness {
  const strays = SlotSet.of(hinted.map(({ slot }) => ({ start: slot, end: slot }))).bytes;
  const timers = harness.time.timers();
  let lastSlice = Promise.resolve();
  const fail = new Set<number>();
  const purged: Buffer[] = [];
  const purge = (body: Buffer): Buffer => {
    const { entries } = decodePurgeEntries(Buffer.from(body));
    purged.push(...entries.map(({ recordKey }) => recordKey.storageKey));
    return emptyBytes;
  };
  const handlers = new Map<number, (body: Buffer) => Buffer>([
    [
      peerKinds.confirmDead,
      (body: Buffer) => Buffer.alloc(decodePurgeEntries(body).entries.length, 1),
    ],
    [peerKinds.purge, purge],
    [peerKinds.recentStrays, () => Buffer.alloc(slotSetBytes)],
    [peerKinds.strays, () => strays],
  ]);
  const deps = {
    system: harness.time.system(() => true),
    transport: {
      handle: () => {},
      call: async (_: string, kind: number, body: Buffer) => {
        if (fail.delete(kind)) throw new PeerError('timeout', 'no answer');
        return handlers.get(kind)?.(body);
      },
    },
    background: {
      slice: () => {
        lastSlice = lastSlice.then(() => new Promise((begin) => void timers.after(pauseMs, begin)));
        return lastSlice;
      },
    },
    ...{
      store: harness.store,
      replica: harness.replica,
      trees: harness.trees,
      graceMs,
    },
    ring: {
      ...{ self: 'a', version: 1, holders: ['a', 'b'], isLayoutStable: true, isHealthy: true },
      ownersOf: () => ['a', 'b'],
    },
    recentStraySlots: async () => Buffer.alloc(slotSetBytes),
    isEmpty: (recordKey: RecordKey) => !harness.replica.rows.mayHoldElements(recordKey),
  } as unknown as ReaperDeps;
  const service = new ReaperService(deps);
  new Reaper(deps, service, new ReaperClient(deps, service)).start();
  return { harness, service, fail, purged };
}

describe('tombstone reaper', () => {
  it('purges a confirmed tombstone only after the grace period', async () => {
    const { harness, service } = await startWithTombstones(0);
    // A node that has just started purges nothing in any case.
    await harness.time.advance(graceMs);
    await writeTombstones(harness, 3);
    await harness.time.advance(graceMs - 1000);
    expect(service.reaped).to.equal(0);
    await harness.time.advance(20_000);
    expect(service.reaped).to.equal(3);
  });

  it('keeps up with deletes even when background time slices are rare', async () => {
    const { harness, service } = await startWithTombstones(6000);
    await harness.time.advance(graceMs + 12_000);
    expect(service.reaped).to.equal(6000);
  });

  it('purges all due records in a single pass in storage order', async () => {
    const { harness, purged } = await startWithTombstones(6000);
    await harness.time.advance(graceMs + 12_000);
    expect(purged.length).to.equal(6000);
    expect(purged.toSorted(Buffer.compare)).to.deep.equal(purged);
  });

  it('continues with the remaining records when a purge request times out', async () => {
    const { harness, service, fail } = await startWithTombstones(3000);
    await harness.time.advance(graceMs - 5000);
    fail.add(peerKinds.purge);
    await harness.time.advance(25_000);
    expect(fail.size).to.equal(0);
    expect(service.reaped).to.equal(3000);
  });

  it('keeps a tombstone if an element of its key arrives after the owners confirmed', async () => {
    const { harness, service } = await startWithTombstones(3);
    await harness.time.advance(graceMs - 5000);
    const late = elementRecordKey(recordKeyOf('gone:1'), 'hash', Buffer.from('late'));
    const dot = { actor: 8, timestamp: 5 };
    const record = { vv: [dot], siblings: [plainSibling(dot, Buffer.from('any'))] };
    await harness.run(harness.replica.merge(late, record));
    await harness.time.advance(25_000);
    expect(service.reaped).to.equal(2);
  });

  it('skips the grace period for an expired value that was the first write to its key', async () => {
    const harness = await ReplicaHarness.started(1);
    const expireAtMs = Math.floor(harness.time.wallMs) + 1000;
    const [first, second, hinted] = [
      recordKeyOf('first'),
      recordKeyOf('second'),
      recordKeyOf('hinted'),
    ];
    const set = (recordKey: RecordKey, atMs = expireAtMs): PromiseLike<unknown> =>
      harness.run(harness.replica.mutate(recordKey, setMutation('x', atMs)));
    await Promise.all([set(first), set(hinted), set(second, 0)]);
    // A delayed message could still resurrect the earlier value, which has no TTL.
    await set(second);
    const { service, purged } = startReaper(harness, [hinted]);
    const sweeper = new Sweeper(
      harness.replica,
      harness.store,
      harness.time.system(() => true),
      {
        databases: 1,
        isSingleNode: () => false,
      },
    );
    sweeper.start(harness.replica.flushed);
    await harness.time.advance(15_000);
    expect(purged).to.deep.equal([first.storageKey]);
    expect(service.reaped).to.equal(1);
    await harness.time.advance(graceMs);
    expect(service.reaped).to.equal(3);
    await harness.run(sweeper.stop());
  });

  it('stops waiting for idle time once dead records outnumber live ones', async () => {
    const time = new VirtualTime(1);
    const purges = async (dead: number, records: number): Promise<boolean> => {
      const busy = { slice: () => new Promise<void>(() => undefined) };
      const store = { counter: () => dead / 2, records };
      const deps = { system: time.system(), background: busy, store };
      let isDone = false;
      void new ReaperService(deps as unknown as ReaperDeps).purge([]).then(() => {
        isDone = true;
      });
      await time.advance(1000);
      return isDone;
    };
    expect(await purges(50_000, 90_000)).to.equal(true);
    expect(await purges(50_000, 110_000)).to.equal(false);
    expect(await purges(5000, 5000)).to.equal(false);
  });
});
