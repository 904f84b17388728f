/** Tests the ping payload. */

import { expect } from 'chai';
import { CodecError } from '../../../lib/base/byte-reader.ts';
import { localCapabilities } from '../../../lib/cluster/leadership/capabilities.ts';
import { type PeerAnnouncement, Pings } from '../../../lib/cluster/leadership/pings.ts';
import type { PingReport } from '../../../lib/cluster/membership/membership.ts';
import { RingClock } from '../../../lib/cluster/membership/ring-clock.ts';
import type { LayoutProgress } from '../../../lib/cluster/membership/topology.ts';
import { encodeEndpoint } from '../../../lib/model/ring/client-endpoint.ts';
import { VirtualTime } from '../../sim/virtual-time.ts';
import { ReplicaHarness } from '../../storage/replica/replica-harness.ts';

const databases = 3;

const endpoint = { hostname: '', host: 'a', ipv4: '', ipv6: '', port: 1, tlsPort: 0, busPort: 2 };
const encodedEndpoint = encodeEndpoint(endpoint);

describe('pings', () => {
  let harnesses: readonly ReplicaHarness[];
  let time: VirtualTime;
  let trackers: LayoutProgress;
  let received: (readonly [number, PingReport])[];
  let announced: (readonly [number, PeerAnnouncement])[];
  let nearestMs: number | undefined;
  let isWiped: boolean;

  beforeEach(async () => {
    time = new VirtualTime(1);
    harnesses = [await ReplicaHarness.started(0, time), await ReplicaHarness.started(0, time)];
    trackers = { adopted: 2 ** 31, complete: 8, reading: 7, oldest: 7 };
    received = [];
    announced = [];
    nearestMs = 3;
    isWiped = false;
  });

  afterEach(async () => {
    for (const harness of harnesses) await harness.end();
  });

  function pings(
    index: number,
    reported = databases,
    clock = new RingClock(time.system().clock),
  ): Pings {
    const { replica } = harnesses[index] as ReplicaHarness;
    return new Pings(replica, clock, {
      bootNonce: 2 ** 47 + index,
      databases: { current: reported, raiseTo: () => undefined },
      endpoint: () => encodedEndpoint,
      holdsSloppyWrites: () => true,
      hasHintBacklog: () => true,
      trackers: () => trackers,
      disk: () => ({ opened: 2 ** 40, synced: 7, isWiped }),
      onProgress: (member, sender) => received.push([member, sender]),
      onAnnouncement: (member, sender) => announced.push([member, sender]),
      term: () => 3,
      nearestMs: () => nearestMs,
      common: () => localCapabilities,
      isDamaged: () => true,
    });
  }

  it("carries the sender's boot nonce, disk state and layout progress", () => {
    pings(0).receive(4, pings(1).body(), 123);
    const disk = { nonce: 2 ** 47 + 1, opened: 2 ** 40, synced: 7 };
    expect(received).to.deep.equal([
      [4, { disk, isWiped: false, progress: trackers, sentAfterMs: 123 }],
    ]);
    trackers = { adopted: 9, complete: 9, reading: 9, oldest: 9 };
    pings(0).receive(4, pings(1).body(), 124);
    expect(received[1]?.[1].progress).to.deep.equal(trackers);
  });

  it('raises the state version for news, but not as time passes', async () => {
    const { clock } = time.system();
    let jumpMs = 0;
    const sender = pings(
      0,
      databases,
      new RingClock({ ...clock, wallMs: () => clock.wallMs() + jumpMs }),
    );
    const isNews = async (change: () => unknown) => {
      const before = sender.stateVersion();
      await change();
      return sender.stateVersion() > before;
    };
    expect(await isNews(() => time.advance(60_000))).to.equal(false);
    const changes = [
      () => Object.assign(trackers, { reading: 8 }),
      () => time.run((harnesses[0] as ReplicaHarness).replica.flush([1])),
      () => {
        jumpMs = -2000;
      },
      // A peer may have seen a state that has already ended.
      () => {
        isWiped = true;
        sender.body();
        isWiped = false;
      },
    ];
    for (const change of changes) expect(await isNews(change), `${change}`).to.equal(true);
  });

  it('reports a wiped disk, whether or not the node is rebuilding', () => {
    for (const complete of [6, 7]) {
      for (isWiped of [false, true]) {
        trackers = { ...trackers, complete };
        const body = pings(1).body();
        pings(0).receive(4, body, 0);
        const reported = received.splice(0).map(([, sender]) => sender.isWiped);
        expect(reported).to.deep.equal([isWiped]);
      }
    }
  });

  it('propagates a flush to a node that missed it', async () => {
    const [here, there] = harnesses as readonly [ReplicaHarness, ReplicaHarness];
    const timestamp = there.replica.flushed.of(1) + there.clock.last + 4096;
    const [sender, receiver] = [pings(1), pings(0)];
    receiver.receive(1, sender.body(), 0);
    expect(here.replica.flushed.of(1)).to.equal(0);
    await time.run(there.replica.flush([1], timestamp));
    receiver.receive(1, sender.body(), 0);
    await time.advance(100);
    expect([0, 1, 2].map((db) => here.replica.flushed.of(db))).to.deep.equal([0, timestamp, 0]);
  });

  it('carries capabilities and term', () => {
    const body = pings(1).body();
    const nonce = 2 ** 47 + 1;
    pings(0).receive(3, body, 0);
    expect(announced).to.deep.equal([
      [
        3,
        {
          nonce,
          capabilities: localCapabilities,
          term: 3,
          nearestMs: 3,
          common: localCapabilities,
          isDamaged: true,
          endpoint,
          holdsSloppyWrites: true,
          hasHintBacklog: true,
        },
      ],
    ]);
  });

  it('carries the round-trip time to the nearest member, if known', () => {
    for (const [reported, received] of [
      [undefined, undefined],
      [0, 0],
      [0.2, 1],
      [203.7, 204],
    ]) {
      nearestMs = reported;
      pings(0).receive(3, pings(1).body(), 0);
      expect(announced.at(-1)?.[1].nearestMs, `${reported}`).to.equal(received);
    }
  });

  it('is accepted by nodes with a different number of databases', () => {
    for (const reported of [1, 2]) {
      pings(0, reported).receive(1, pings(1).body(), 0);
      pings(0).receive(1, pings(1, reported).body(), 0);
    }
    expect(received).to.have.length(4);
    expect(announced.map(([, sender]) => sender.capabilities)).to.deep.equal(
      received.map(() => localCapabilities),
    );
  });

  it("carries both the ring time and the sender's wall clock", () => {
    const { clock } = time.system();
    const ahead = new RingClock({ ...clock, wallMs: () => clock.wallMs() + 5000 });
    const here = new RingClock(clock);
    pings(0, databases, here).receive(1, pings(1, databases, ahead).body(), clock.monotonicMs());
    expect(here.offsetMs).to.equal(-5000);
    here.initialize([1]);
    expect(here.wallMs()).to.equal(clock.wallMs() + 5000);
  });

  it('rejects a truncated ping or an unknown version', () => {
    const body = pings(1).body();
    // Version 0.2.0 omits the last two bytes.
    for (let length = 0; length < body.length - 2; length += 1) {
      expect(() => pings(0).receive(1, body.subarray(0, length), 0), `${length}`).to.throw(
        CodecError,
      );
    }
    const later = Buffer.from(body);
    later[0] = 9;
    expect(() => pings(0).receive(1, later, 0)).to.throw(CodecError, 'version');
  });
});
