import { expect } from 'chai';
import { Deferred } from '../../../lib/base/maybe-promise.ts';
import { KeyWaits } from '../../../lib/replication/transactions/key-waits.ts';
import { transactionKinds } from '../../../lib/replication/transactions/peer-kinds.ts';
import { WaitQueues } from '../../../lib/replication/transactions/wait-queues.ts';
import { KeyLocator } from '../../../lib/storage/records/record-key.ts';
import { ManualTime } from '../../support/manual-time.ts';

type Deps = ConstructorParameters<typeof KeyWaits>[0];

/** Enough time for one coordinator check and the paced retry that it schedules. */
const checkAndRetryMs = 220;

describe('a blocked client', () => {
  function createHarness() {
    const time = new ManualTime();
    const queues = new WaitQueues((run) => run());
    const owner = { now: 1 };
    const sent: unknown[] = [];
    const bodies: Buffer[] = [];
    const locator = new KeyLocator(Buffer.alloc(16));
    const nameOf = new Map<number, string>([
      [transactionKinds.join, 'join'],
      [transactionKinds.leave, 'leave'],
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
          return new Deferred();
        },
      },
    };
    const waits = new KeyWaits(deps as unknown as Deps, queues);
    return { time, queues, owner, locator, sent, bodies, waits };
  }

  it('moves its registration when the coordinator of its key changes', async () => {
    const { time, queues, owner, sent, waits } = createHarness();
    const wait = waits.begin(0, [Buffer.from('queue')], '', () => undefined);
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

  it('renews its registration periodically, staggered with clients that blocked at the same time', async () => {
    const { time, sent, waits } = createHarness();
    const woken = new Set<number>();
    for (let client = 0; client < 1000; client += 1) {
      waits.begin(0, [Buffer.from('queue')], '', () => woken.add(client));
    }
    sent.length = 0;
    for (let passedMs = 0; passedMs < 20_000; passedMs += 200) {
      await time.advance(200);
      expect(sent.splice(0).length).to.be.at.most(50);
    }
    expect(woken.size).to.equal(1000);
  });

  it('keeps a private copy of its key while it waits', async () => {
    const { time, owner, locator, bodies, waits } = createHarness();
    const key = Buffer.from('queue');
    waits.begin(0, [key], '', () => undefined);
    locator.locate(0, key).storageKey.fill('#');
    owner.now = 2;
    await time.advance(checkAndRetryMs);
    expect(bodies.map((body) => body.includes(key))).to.deep.equal([true, true, true]);
  });
});
