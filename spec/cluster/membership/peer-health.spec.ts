/**
 * Tests the failure detector: fast suspicion, fast recovery and no false alarms after a local
 * stall.
 */

import { expect } from 'chai';
import { emptyBytes } from '../../../lib/base/bytes.ts';
import { RedisError } from '../../../lib/base/errors.ts';
import { noop } from '../../../lib/base/maybe-promise.ts';
import { PeerHealth } from '../../../lib/cluster/membership/peer-health.ts';
import { healthTickMs, PeerHealthCore } from '../../../lib/cluster/membership/peer-health-core.ts';
import { peerKinds } from '../../../lib/cluster/transport/peer-messages.ts';
import { PeerTransport } from '../../../lib/cluster/transport/peer-transport.ts';
import { SimNetwork } from '../../sim/sim-network.ts';
import { VirtualTime } from '../../sim/virtual-time.ts';

const silenceMs = 800;

describe('PeerHealthCore', () => {
  function upCore(): PeerHealthCore {
    const core = new PeerHealthCore(16 * healthTickMs);
    core.onPingReply();
    core.tick(1, true);
    return core;
  }

  function silence(core: PeerHealthCore, ticks: number): void {
    for (let tick = 0; tick < ticks; tick += 1) core.tick(1, true);
  }

  it('treats a peer as down until it answers a ping', () => {
    const core = new PeerHealthCore(silenceMs);
    core.tick(1, true);
    expect(core.status).to.equal('down');
    core.onPingReply();
    expect(core.status).to.equal('up');
  });

  it('suspects a peer after 4 silent ticks and clears the suspicion on any traffic', () => {
    const core = upCore();
    silence(core, 3);
    expect(core.status).to.equal('up');
    silence(core, 1);
    expect(core.status).to.equal('suspect');
    core.tick(2, true);
    expect(core.status).to.equal('up');
  });

  it('marks a peer down after 16 silent ticks, until it answers a ping', () => {
    const core = upCore();
    silence(core, 15);
    expect(core.status).to.equal('suspect');
    silence(core, 1);
    expect(core.status).to.equal('down');
    core.tick(2, true);
    expect(core.status).to.equal('down');
    core.onPingReply();
    expect(core.status).to.equal('up');
  });

  it('ignores the silence of a peer that has announced long work', () => {
    const core = upCore();
    for (let tick = 0; tick < 100; tick += 1) core.tick(1, true, true);
    expect([core.status, core.isSilent]).to.deep.equal(['up', false]);
  });

  it('gives a peer more time after a long gap, until it has been steady again', () => {
    const core = upCore();
    let received = 1;
    const countTicksUntilSilent = () => {
      core.tick(++received, false);
      let ticks = 0;
      for (; !core.isSilent; ticks += 1) core.tick(received, false);
      return ticks;
    };
    expect([countTicksUntilSilent(), countTicksUntilSilent()]).to.deep.equal([4, 6]);
    for (let tick = 0; tick < 500; tick += 1) core.tick(++received, false);
    expect(countTicksUntilSilent()).to.equal(4);
  });

  it('ignores silence while no ping is outstanding', () => {
    const core = upCore();
    for (let tick = 0; tick < 100; tick += 1) core.tick(1, false);
    expect(core.status).to.equal('up');
  });

  it('suspects a peer when its link is lost and marks it down if reconnecting fails', () => {
    const core = upCore();
    core.onLinkLost();
    expect(core.status).to.equal('suspect');
    core.onUnreachable();
    expect(core.status).to.equal('down');
    core.onLinkLost();
    expect(core.status).to.equal('down');
    core.onPingReply();
    silence(core, 3);
    expect(core.status).to.equal('up');
  });
});

describe('PeerHealth', () => {
  const hosts = ['a', 'b', 'c'];
  const ids = hosts.map((_, index) => Buffer.alloc(20, index + 1));
  /** Timer callbacks deferred while node `a` is stalled. */
  const missed: (() => void)[] = [];
  let stopped = false;
  /** Hosts that reject pings. */
  const refusing = new Set<string>();
  let time: VirtualTime;
  let network: SimNetwork;
  let nodes: readonly {
    readonly transport: PeerTransport;
    readonly health: PeerHealth;
    readonly events: string[];
    readonly received: Set<string>;
  }[];

  beforeEach(async () => {
    refusing.clear();
    time = new VirtualTime(3);
    network = new SimNetwork(time.timers(), time.stream('network'));
    nodes = hosts.map((host, self) => {
      const timers = time.timersOf({ enter: (run) => (self === 0 ? enter(run) : run()) });
      const system = { ...time.system(), timers };
      const transport = new PeerTransport(network.sockets(host), system, {
        clusterName: 'carts',
        secret: '',
        binds: [host],
        port: 17_000,
        maxFrameBytes: 1024 * 1024,
      });
      const [events, received]: [string[], Set<string>] = [[], new Set()];
      const health = new PeerHealth(transport, system, {
        silenceMs,
        ping: () => Buffer.from(host),
        stateVersion: () => 0,
        expectsPings: () => false,
        onPing: (member, body) => {
          if (refusing.has(host)) throw new RedisError('ERR not now');
          received.add(`${member}:${body}`);
        },
        onRefused: (reason) => events.push(`refused: ${reason}`),
      });
      health.setPeers(othersOf(self));
      health.onUp((member) => events.push(`${hosts[member]} up`));
      health.onDown((member) => events.push(`${hosts[member]} down`));
      return { transport, health, events, received };
    });
    for (const [index, { transport, health }] of nodes.entries()) {
      health.start();
      await time.run(transport.start(ids[index] ?? Buffer.alloc(20)));
      for (const host of hosts) transport.dial({ host, port: 17_000 });
    }
    await time.advance(200);
  });

  /** Returns the IDs of all nodes except `self`, keyed by member number. */
  function othersOf(self: number): ReadonlyMap<number, string> {
    const all = ids.map((id, member) => [member, id.toString('hex')] as const);
    return new Map(all.filter(([member]) => member !== self));
  }

  function enter(run: () => void): void {
    if (stopped) missed.push(run);
    else run();
  }

  function at(index: number): (typeof nodes)[number] {
    const node = nodes[index];
    if (node === undefined) throw new Error('no such node');
    return node;
  }

  function statuses(index: number): readonly string[] {
    return hosts.map((_, member) => (member === index ? 'up' : at(index).health.status(member)));
  }

  it('marks all peers up once they are connected, and delivers their ping payloads', () => {
    for (const index of [0, 1, 2]) expect(statuses(index)).to.deep.equal(['up', 'up', 'up']);
    expect([...at(0).received].sort()).to.deep.equal(['1:b', '2:c']);
    expect([...at(0).events].sort()).to.deep.equal(['b up', 'c up']);
    expect(at(0).health.latencyMs(1)).to.be.within(0.01, 50);
  });

  it('does not count an outage as latency', async () => {
    const { health } = at(0);
    network.hold('a', 'c');
    await time.advance(1700);
    const before = health.latencyMs(2);
    const onReturn: number[] = [];
    health.onUp((member) => onReturn.push(health.latencyMs(member)));
    network.release('a', 'c');
    await time.advance(2500);
    expect(onReturn).to.have.length(1);
    expect(onReturn[0]).to.be.below(before + 20);
  });

  it('suspects a paused peer in 400 ms, marks it down in 1.1 s and up when it resumes', async () => {
    network.pause('c');
    await time.advance(400);
    expect(statuses(0)).to.deep.equal(['up', 'up', 'suspect']);
    await time.advance(700);
    expect(statuses(0)).to.deep.equal(['up', 'up', 'down']);
    await time.advance(10_000);
    expect(statuses(0)).to.deep.equal(['up', 'up', 'down']);
    network.resume('c');
    await time.advance(2500);
    expect(statuses(0)).to.deep.equal(['up', 'up', 'up']);
    expect(at(0).events.slice(-2)).to.deep.equal(['c down', 'c up']);
  });

  it('detects a one-way link failure', async () => {
    network.cut('c', 'a');
    await time.advance(1200);
    expect(statuses(0)).to.deep.equal(['up', 'up', 'down']);
    expect(statuses(1)).to.deep.equal(['up', 'up', 'up']);
    network.healAll();
    await time.advance(10_000);
    expect(statuses(0)).to.deep.equal(['up', 'up', 'up']);
  });

  it('marks a peer down immediately when it closes its links and stops listening', async () => {
    await time.run(at(2).transport.stop());
    await time.advance(100);
    expect(statuses(0)).to.deep.equal(['up', 'up', 'down']);
    expect(statuses(1)).to.deep.equal(['up', 'up', 'down']);
  });

  it('does not suspect peers after a local process pause', async () => {
    const before = at(1).events.length;
    stopped = true;
    network.pause('a');
    await time.advance(700);
    stopped = false;
    time.runFirst(missed.splice(0));
    network.resume('a');
    expect(statuses(0)).to.deep.equal(['up', 'up', 'up']);
    await time.advance(20);
    expect(statuses(0)).to.deep.equal(['up', 'up', 'up']);
    expect(at(1).events.length).to.equal(before);
  });

  it('pings every peer immediately on pingAll', async () => {
    const { health, received } = at(1);
    at(0).received.clear();
    received.clear();
    health.pingAll();
    await time.advance(30);
    expect([...at(0).received]).to.include('1:b');
    expect([...at(2).received]).to.include('1:b');
  });

  it('monitors exactly the peers passed to the latest setPeers call', async () => {
    const { health, received, events } = at(0);
    health.setPeers(new Map([[2, ids[2]?.toString('hex') ?? '']]));
    expect(statuses(0)).to.deep.equal(['up', 'down', 'up']);
    received.clear();
    await time.advance(500);
    expect([...received]).to.deep.equal(['2:c']);
    health.setPeers(othersOf(0));
    expect(statuses(0)).to.deep.equal(['up', 'down', 'up']);
    await time.advance(300);
    expect(statuses(0)).to.deep.equal(['up', 'up', 'up']);
    expect(events.at(-1)).to.equal('b up');
  });

  it('reports why a ping was rejected without marking the peer down', async () => {
    refusing.add('b');
    await time.advance(300);
    expect(at(0).events).to.include('refused: ERR not now');
    refusing.clear();
    await time.advance(1000);
    expect(statuses(0)).to.deep.equal(['up', 'up', 'up']);
  });

  it('rejects pings from non-members', async () => {
    const nonMember = new PeerTransport(network.sockets('x'), time.system(), {
      clusterName: 'carts',
      secret: '',
      binds: ['x'],
      port: 17_000,
      maxFrameBytes: 1024,
    });
    await time.run(nonMember.start(Buffer.alloc(20, 9)));
    nonMember.dial({ host: 'a', port: 17_000 });
    await time.advance(200);
    const id = ids[0]?.toString('hex') ?? '';
    const outcome = await time
      .run(nonMember.call(id, 1, Buffer.from('x'), 1000).then(() => 'answered'))
      .catch((error: unknown) => String(error));
    expect(outcome).to.match(/no member of this ring/);
    expect([...at(0).received].some((payload) => payload.endsWith(':x'))).to.equal(false);
  });
});

describe('PeerHealth with 30 peers', () => {
  const ids = Array.from({ length: 31 }, (_, index) => Buffer.alloc(20, index + 1));
  const idOf = (member: number) => (ids[member] as Buffer).toString('hex');
  const peers = [...ids.keys()].slice(1);
  let time: VirtualTime;
  let network: SimNetwork;
  let transports: PeerTransport[];
  let health: PeerHealth;
  let version: number;
  let oldRelease: number;
  /** The members that have received a ping, in order. */
  let pinged: number[];

  const transportOf = (member: number) => transports[member] as PeerTransport;

  beforeEach(async () => {
    time = new VirtualTime(4);
    network = new SimNetwork(time.timers(), time.stream('network'));
    [version, oldRelease, pinged] = [0, -1, []];
    transports = ids.map((_, member) => {
      const transport = new PeerTransport(network.sockets(`n${member}`), time.system(), {
        clusterName: 'carts',
        secret: '',
        binds: [`n${member}`],
        port: 17_000,
        maxFrameBytes: 1024,
      });
      transport.handle(peerKinds.read, () => emptyBytes);
      if (member > 0)
        transport.handle(peerKinds.ping, () => {
          pinged.push(member);
          return emptyBytes;
        });
      transport.dial({ host: 'n0', port: 17_000 });
      return transport;
    });
    health = new PeerHealth(transportOf(0), time.system(), {
      silenceMs,
      ping: () => emptyBytes,
      stateVersion: () => version,
      expectsPings: (member) => member === oldRelease,
      onPing: noop,
      onRefused: noop,
    });
    health.setPeers(new Map(peers.map((member) => [member, idOf(member)])));
    health.start();
    for (const [member, id] of ids.entries()) await time.run(transportOf(member).start(id));
    for (const member of peers) transportOf(0).dial({ host: `n${member}`, port: 17_000 });
    await time.advance(2000);
    pinged = [];
  });

  const timesPinged = (member: number) => pinged.filter((other) => other === member).length;
  const read = (from: number, to: number) =>
    transportOf(from).call(idOf(to), peerKinds.read, emptyBytes, 5000).listen(noop, noop);

  /** Returns the peer whose routine ping is furthest away. */
  async function justPinged(): Promise<number> {
    await time.advance(150);
    return pinged[0] as number;
  }

  it('pings ten idle peers per second, and each in turn', async () => {
    await time.advance(3000);
    expect(pinged).to.have.members(peers);
  });

  it('pings every peer once when its own state changes', async () => {
    version += 1;
    await time.advance(150);
    expect([...new Set(pinged)]).to.have.members(peers);
    await time.advance(850);
    expect(pinged.length).to.be.at.most(peers.length + 10);
  });

  it('marks a frozen peer down within a second of the first request to it', async () => {
    const member = await justPinged();
    network.pause(`n${member}`);
    read(0, member);
    await time.advance(silenceMs + 100);
    expect(health.status(member)).to.equal('down');
  });

  it('marks a peer down within a second if it freezes after sending a request', async () => {
    const member = await justPinged();
    read(member, 0);
    await time.advance(50);
    network.pause(`n${member}`);
    await time.advance(silenceMs + 150);
    expect(health.status(member)).to.equal('down');
  });

  it('marks a frozen peer down within a second if another node suspects it', async () => {
    const member = await justPinged();
    network.pause(`n${member}`);
    health.check(member);
    await time.advance(silenceMs + 100);
    expect(health.status(member)).to.equal('down');
  });

  it('soon finds all peers silent if it is cut off', async () => {
    for (const member of peers) network.pause(`n${member}`);
    await time.advance(silenceMs - 100);
    expect(peers.filter((member) => !health.isSilent(member))).to.deep.equal([]);
  });

  it('does not ping a peer that keeps responding to requests', async () => {
    const member = await justPinged();
    for (let left = 200; left > 0; left -= 1) {
      read(0, member);
      await time.advance(5);
    }
    expect(timesPinged(member)).to.equal(1);
  });

  it('does not ping a peer in the short pauses between requests', async () => {
    const member = await justPinged();
    for (let left = 20; left > 0; left -= 1) {
      read(0, member);
      await time.advance(70);
    }
    expect(timesPinged(member)).to.equal(1);
  });

  it('does not take an idle peer for a silent one', async () => {
    const silent: number[] = [];
    health.onSilent((member) => silent.push(member));
    await time.advance(10_000);
    expect(silent).to.deep.equal([]);
  });

  it('keeps pinging a member of an earlier release', async () => {
    oldRelease = 5;
    await time.advance(1000);
    expect(timesPinged(5)).to.be.within(9, 11);
  });
});
