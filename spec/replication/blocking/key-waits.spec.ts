import { expect } from 'chai';
import { Deferred } from '../../../lib/base/maybe-promise.ts';
import { peerKinds } from '../../../lib/cluster/transport/peer-messages.ts';
import {
  KeyWaits,
  lingerMs,
  maxIdleWatches,
  type WaitRequest,
} from '../../../lib/replication/blocking/key-waits.ts';
import { WaitQueues } from '../../../lib/replication/blocking/wait-queues.ts';
import { KeyLocator } from '../../../lib/storage/records/record-key.ts';
import { ManualTime } from '../../support/manual-time.ts';

type Deps = ConstructorParameters<typeof KeyWaits>[0];

/** Enough time for one coordinator check and the paced retry that it schedules. */
const checkAndRetryMs = 220;

function requestFor(key: Buffer | string, scope = ''): WaitRequest {
  return { db: 0, keys: [Buffer.from(key)], queue: 'list', scope, positions: undefined };
}

describe('KeyWaits', () => {
  function createHarness() {
    const time = new ManualTime();
    const queues = new WaitQueues(time.system());
    const owner = { now: 1 };
    const sent: unknown[] = [];
    const bodies: Buffer[] = [];
    const locator = new KeyLocator(Buffer.alloc(16));
    const nameOf = new Map<number, string>([
      [peerKinds.joinWait, 'join'],
      [peerKinds.leaveWait, 'leave'],
    ]);
    const deps = {
      system: time.system(),
      locator,
      settings: () => ({ timeoutMs: 5000 }),
      leadership: { stalledSince: () => false },
      terms: { hasChangedWithin: () => false },
      ring: {
        self: 0,
        idOf: (member: number) => `n${member}`,
        coordinatorsOf: () => [owner.now],
        acceptsWrites: () => true,
        isCoordinating: () => true,
      },
      transport: {
        call: (to: string, kind: number, body: Buffer) => {
          sent.push([to, nameOf.get(kind)]);
          bodies.push(body);
          const reply = new Deferred<Buffer>();
          reply.resolve(Buffer.of());
          return reply;
        },
      },
    };
    const waits = new KeyWaits(deps as unknown as Deps, queues);
    /** Blocks a client whose attempts find nothing. */
    const block = (request: WaitRequest) => {
      const wait = waits.begin(request, true);
      void wait.sleep();
      const { client } = wait;
      for (const index of client.dueKeys(false))
        client.recordAttempt(index, client.startRead(), 'empty');
      void wait.sleep();
      return wait;
    };
    return { time, queues, owner, locator, sent, bodies, waits, block };
  }

  it('registers a key once for all clients, and keeps it for a while after they leave', async () => {
    const { time, sent, waits, block } = createHarness();
    const request = requestFor('queue');
    for (const wait of [block(request), block(request)]) wait.end();
    await time.advance(lingerMs / 2);
    block(request).end();
    expect(sent.splice(0)).to.deep.equal([['n1', 'join']]);
    expect(waits.isAnyLikelyEmpty(request)).to.equal(true);
    expect(waits.isAnyLikelyEmpty(requestFor('queue', 'other quorum'))).to.equal(false);
    await time.advance(lingerMs + checkAndRetryMs);
    expect([sent, waits.count, time.pendingTimers]).to.deep.equal([[['n1', 'leave']], 0, 0]);
  });

  it('keeps a limited number of keys that have no clients', () => {
    const { time, waits, block } = createHarness();
    for (let at = 0; at < maxIdleWatches + 10; at += 1) block(requestFor(`reply ${at}`)).end();
    expect(waits.count).to.equal(maxIdleWatches);
    waits.stop();
    expect([waits.count, time.pendingTimers]).to.deep.equal([0, 0]);
  });

  it('moves a registration when the coordinator of its key changes', async () => {
    const { time, queues, owner, sent, block } = createHarness();
    const wait = block(requestFor('queue'));
    expect(sent.splice(0)).to.deep.equal([['n1', 'join']]);
    owner.now = 2;
    await time.advance(checkAndRetryMs);
    expect(sent.splice(0)).to.deep.equal([
      ['n1', 'leave'],
      ['n2', 'join'],
    ]);
    owner.now = 0;
    await time.advance(checkAndRetryMs);
    expect([sent.splice(0), queues.isEmpty]).to.deep.equal([[['n2', 'leave']], false]);
    owner.now = 1;
    await time.advance(checkAndRetryMs);
    expect([sent.splice(0), queues.isEmpty]).to.deep.equal([[['n1', 'join']], true]);
    wait.end();
    expect(sent).to.deep.equal([['n1', 'leave']]);
  });

  it('renews registrations periodically, staggering those that were made at the same time', async () => {
    const { time, sent, block } = createHarness();
    const clients = Array.from(
      { length: 1000 },
      (_, at) => block(requestFor(`inbox ${at}`)).client,
    );
    sent.length = 0;
    for (let passedMs = 0; passedMs < 20_000; passedMs += 200) {
      await time.advance(200);
      expect(sent.splice(0).length).to.be.at.most(50);
    }
    expect(clients.filter(({ isAsleep }) => isAsleep)).to.deep.equal([]);
  });

  it('keeps a private copy of a key while it is watched', async () => {
    const { time, owner, locator, bodies, block } = createHarness();
    const key = Buffer.from('queue');
    block(requestFor(key));
    locator.locate(0, key).storageKey.fill('#');
    owner.now = 2;
    await time.advance(checkAndRetryMs);
    expect(bodies.map((body) => body.includes(key))).to.deep.equal([true, true, true]);
  });
});
