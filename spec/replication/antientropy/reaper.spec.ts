import { expect } from 'chai';
import { emptyBytes } from '../../../lib/base/bytes.ts';
import { PeerError } from '../../../lib/cluster/transport/transport.ts';
import { plainSibling, putCoveringAll, siblingKind } from '../../../lib/model/causal/record.ts';
import { SlotSet, slotSetBytes } from '../../../lib/model/ring/slot-set.ts';
import { ReaperClient } from '../../../lib/replication/antientropy/owners.ts';
import { antiEntropyKinds } from '../../../lib/replication/antientropy/peer-kinds.ts';
import { Reaper } from '../../../lib/replication/antientropy/reaper.ts';
import type { ReaperDeps } from '../../../lib/replication/antientropy/reaper-ports.ts';
import { ReaperService } from '../../../lib/replication/antientropy/reaper-service.ts';
import { decodePurgeEntries } from '../../../lib/replication/antientropy/reaping-messages.ts';
import { elementRecordKey, type RecordKey } from '../../../lib/storage/records/place.ts';
import { Sweeper } from '../../../lib/storage/replica/sweeper.ts';
import { VirtualTime } from '../../sim/virtual-time.ts';
import { placeOf, ReplicaRig, setting } from '../../storage/replica/replica-rig.ts';

const waitMs = 90_000;
/** The longest pause between two slices of background work. */
const pauseMs = 100;

interface Reaping {
  readonly rig: ReplicaRig;
  readonly service: ReaperService;
  readonly fail: Set<number>;
  /** The keys that the other owner was told to purge, in order. */
  readonly forgotten: Buffer[];
}

/** Starts a reaper on a replica with `deadCount` tombstones. */
async function reaping(deadCount: number): Promise<Reaping> {
  const rig = await ReplicaRig.started(1);
  const writes = Array.from({ length: deadCount }, (_, index) =>
    rig.replica.mutate(placeOf(`gone:${index}`), (current) => {
      const sibling = {
        ...plainSibling(current.issue(current.vv), emptyBytes),
        kind: siblingKind.tombstone,
      };
      return { record: putCoveringAll(current, sibling), result: undefined };
    }),
  );
  await rig.run(Promise.all(writes));
  return reapingOf(rig, []);
}

/**
 * Starts a reaper that is the preferred coordinator of every slot, with a co-owner that confirms
 * every request. The co-owner reports hints for the keys in `hinted`.
 */
function reapingOf(rig: ReplicaRig, hinted: readonly RecordKey[]): Reaping {
  const strays = SlotSet.of(hinted.map(({ slot }) => ({ start: slot, end: slot }))).bytes;
  const timers = rig.time.timers();
  let turn = Promise.resolve();
  const fail = new Set<number>();
  const forgotten: Buffer[] = [];
  const forget = (body: Buffer): Buffer => {
    const { entries } = decodePurgeEntries(Buffer.from(body));
    forgotten.push(...entries.map(({ recordKey: place }) => place.storageKey));
    return emptyBytes;
  };
  const answers = new Map<number, (body: Buffer) => Buffer>([
    [
      antiEntropyKinds.confirm,
      (body: Buffer) => Buffer.alloc(decodePurgeEntries(body).entries.length, 1),
    ],
    [antiEntropyKinds.forget, forget],
    [antiEntropyKinds.stillness, () => Buffer.alloc(slotSetBytes)],
    [antiEntropyKinds.strays, () => strays],
  ]);
  const ports = {
    system: rig.time.system(() => true),
    transport: {
      handle: () => {},
      call: async (_: string, kind: number, body: Buffer) => {
        if (fail.delete(kind)) throw new PeerError('timeout', 'no answer');
        return answers.get(kind)?.(body);
      },
    },
    background: {
      slice: () => {
        turn = turn.then(() => new Promise((begin) => void timers.after(pauseMs, begin)));
        return turn;
      },
    },
    ...{
      store: rig.store,
      replica: rig.replica,
      trees: rig.trees,
      graceMs: waitMs,
      requireMember: () => {},
    },
    ring: {
      ...{ self: 'a', version: 1, holders: ['a', 'b'], isLayoutStable: true, isHealthy: true },
      ...{ canTrim: true, canReportStrays: true, ownersOf: () => ['a', 'b'] },
    },
    recentStraySlots: async () => Buffer.alloc(slotSetBytes),
    isEmpty: (place: RecordKey) => !rig.replica.rows.mayHoldElements(place),
  } as unknown as ReaperDeps;
  const service = new ReaperService(ports);
  new Reaper(ports, service, new ReaperClient(ports, service)).start();
  return { rig, service, fail, forgotten };
}

describe('tombstone reaper', () => {
  it('keeps up with deletes even when background time slices are rare', async () => {
    const { rig, service } = await reaping(6000);
    await rig.time.advance(waitMs + 12_000);
    expect(service.reaped).to.equal(6000);
  });

  it('purges all due records in a single pass in storage order', async () => {
    const { rig, forgotten } = await reaping(6000);
    await rig.time.advance(waitMs + 12_000);
    expect(forgotten.length).to.equal(6000);
    expect(forgotten.toSorted(Buffer.compare)).to.deep.equal(forgotten);
  });

  it('continues with the remaining records when a purge request times out', async () => {
    const { rig, service, fail } = await reaping(3000);
    await rig.time.advance(waitMs - 5000);
    fail.add(antiEntropyKinds.forget);
    await rig.time.advance(25_000);
    expect(fail.size).to.equal(0);
    expect(service.reaped).to.equal(3000);
  });

  it('keeps a tombstone if an element of its key arrives after the owners confirmed', async () => {
    const { rig, service } = await reaping(3);
    await rig.time.advance(waitMs - 5000);
    const late = elementRecordKey(placeOf('gone:1'), 'hash', Buffer.from('late'));
    const dot = { actor: 8, stamp: 5 };
    const record = { vv: [dot], siblings: [plainSibling(dot, Buffer.from('any'))] };
    await rig.run(rig.replica.merge(late, record));
    await rig.time.advance(25_000);
    expect(service.reaped).to.equal(2);
  });

  it('skips the grace period for an expired value that was the first write to its key', async () => {
    const rig = await ReplicaRig.started(1);
    const expireAtMs = Math.floor(rig.time.wallMs) + 1000;
    const [first, second, hinted] = [placeOf('first'), placeOf('second'), placeOf('hinted')];
    const set = (place: RecordKey, atMs = expireAtMs): PromiseLike<unknown> =>
      rig.run(rig.replica.mutate(place, setting('x', atMs)));
    await Promise.all([set(first), set(hinted), set(second, 0)]);
    // A delayed message could still resurrect the earlier value, which has no TTL.
    await set(second);
    const { service, forgotten } = reapingOf(rig, [hinted]);
    const sweeper = new Sweeper(
      rig.replica,
      rig.store,
      rig.time.system(() => true),
      {
        databases: 1,
        isSingleNode: () => false,
      },
    );
    sweeper.start(rig.replica.flushed);
    await rig.time.advance(15_000);
    expect(forgotten).to.deep.equal([first.storageKey]);
    expect(service.reaped).to.equal(1);
    await rig.time.advance(waitMs);
    expect(service.reaped).to.equal(3);
    await rig.run(sweeper.stop());
  });

  it('stops waiting for idle time once dead records outnumber live ones', async () => {
    const time = new VirtualTime(1);
    const forgets = async (dead: number, records: number): Promise<boolean> => {
      const busy = { slice: () => new Promise<void>(() => undefined) };
      const store = { counter: () => dead / 2, records };
      const ports = { system: time.system(), background: busy, store };
      let isDone = false;
      void new ReaperService(ports as unknown as ReaperDeps).purge([]).then(() => {
        isDone = true;
      });
      await time.advance(1000);
      return isDone;
    };
    expect(await forgets(50_000, 90_000)).to.equal(true);
    expect(await forgets(50_000, 110_000)).to.equal(false);
    expect(await forgets(5000, 5000)).to.equal(false);
  });
});
