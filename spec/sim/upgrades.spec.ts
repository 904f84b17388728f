/** Mixed-version rings: writes during upgrades and downgrades, and capability checks. */

import { expect } from 'chai';
import { Deferred } from '../../lib/base/maybe-promise.ts';
import { UpgradeLoad } from '../support/upgrade-load.ts';
import { loadReleasedNode } from './released-program.ts';
import type { NodeRelease } from './sim-machine.ts';
import { SimRing } from './sim-ring.ts';

type Version = 'version 0.3.0' | 'this build';
type Versions = readonly [Version, Version, Version];

const seeds = [1, 3];
const clients = 8;
/** Mean delay between a client's requests. */
const thinkMs = 3;
const keys = ['a', 'b', 'c', 'd'];

class Counters {
  readonly #ring: SimRing;
  readonly #counted = new Map(keys.map((key) => [key, { least: 0, most: 0 }]));
  /** For each node, resolves when its process exits. */
  readonly #exits = [0, 1, 2].map(() => new Deferred<'-UNCERTAIN'>());
  #isStopped = false;
  #activeClients = 0;

  constructor(ring: SimRing) {
    this.#ring = ring;
    for (let client = 0; client < clients; client += 1) void this.#runClient(client);
  }

  async restart(node: number): Promise<void> {
    const ring = this.#ring;
    await ring.time.run(ring.stop(node));
    this.#exits[node]?.resolve('-UNCERTAIN');
    this.#exits[node] = new Deferred();
    await ring.time.advance(200);
    await ring.time.run(ring.start(node));
  }

  /** Stops the clients and describes each counter whose value contradicts their replies. */
  async findMismatches(): Promise<readonly string[]> {
    this.#isStopped = true;
    await this.#ring.until(() => this.#activeClients === 0, 20_000, 'all clients have finished');
    await this.#ring.time.advance(1000);
    const found: string[] = [];
    for (const [key, { least, most }] of this.#counted) {
      const value = Number(await this.#ring.run(0, 'GET', key));
      if (value < least || value > most) found.push(`${key} is ${value}, not ${least} to ${most}`);
    }
    return found;
  }

  async #runClient(client: number): Promise<void> {
    this.#activeClients += 1;
    const random = this.#ring.time.stream(`client ${client}`);
    while (!this.#isStopped) {
      await this.#pause(random.below(2 * thinkMs));
      const node = random.below(3);
      const key = keys[random.below(keys.length)] ?? '';
      if (!this.#ring.at(node).isUp) continue;
      const result = await (client % 2 === 0 ? this.#increment(node, key) : this.#add(node, key));
      const counted = this.#counted.get(key);
      if (counted === undefined || result === 'refused') continue;
      counted.most += 1;
      if (result === 'done') counted.least += 1;
    }
    this.#activeClients -= 1;
  }

  async #increment(node: number, key: string): Promise<'done' | 'refused' | 'unknown'> {
    const result = await this.#connect(node)('INCR', key);
    if (String(result).startsWith('-UNCERTAIN')) return 'unknown';
    return typeof result === 'string' ? 'refused' : 'done';
  }

  async #add(node: number, key: string): Promise<'done' | 'refused' | 'unknown'> {
    const send = this.#connect(node);
    if ((await send('WATCH', key)) !== '+OK') return 'refused';
    const before = Number((await send('GET', key)) ?? 0);
    if (Number.isNaN(before)) return 'refused';
    await send('MULTI');
    await send('SET', key, String(before + 1));
    const result = await send('EXEC');
    if (String(result).startsWith('-UNCERTAIN')) return 'unknown';
    return Array.isArray(result) && result[0] === '+OK' ? 'done' : 'refused';
  }

  /** Opens a session and returns a function that sends commands on it. */
  #connect(node: number): (...words: string[]) => Promise<unknown> {
    const session = this.#ring.session(node);
    const end = this.#exits[node];
    return async (...words) => {
      if (end?.pending !== true || !this.#ring.at(node).isUp) return '-UNCERTAIN';
      return Promise.race([this.#ring.begin(node, session, ...words), end]);
    };
  }

  #pause(ms: number): Promise<void> {
    return new Promise((resolve) => {
      this.#ring.time.timers().after(ms, resolve);
    });
  }
}

describe('a mixed-version ring', () => {
  let released: NodeRelease | undefined;

  before(async function () {
    released = await loadReleasedNode();
    if (released === undefined) this.skip();
  });

  const old = 'version 0.3.0';
  const current = 'this build';
  const changes: readonly (readonly [string, Versions, number])[] = [
    ['the first member is upgraded', [old, old, old], 0],
    ['the second member is upgraded', [current, old, old], 1],
    ['the last member is upgraded', [current, current, old], 2],
    ['a member is downgraded to version 0.3.0', [current, current, old], 0],
  ];
  for (const [scenario, versions, index] of changes) {
    it(`keeps every acknowledged increment while ${scenario}`, async () => {
      for (const seed of seeds) {
        const now: Version[] = [...versions];
        const ring = new SimRing(seed, {
          nodes: 3,
          directives: { partitions: '8' },
          program: (at) => (now[at] === old ? released : undefined),
        });
        await ring.bootstrap();
        const counters = new Counters(ring);
        await ring.time.advance(300);
        now[index] = now[index] === old ? current : old;
        await counters.restart(index);
        await ring.time.advance(700);
        expect(await counters.findMismatches(), `seed ${seed}`).to.deep.equal([]);
      }
    });
  }

  /** Starts a ring whose machines run this build if `isUpgraded` says so at their start. */
  function startRing(
    seed: number,
    nodes: number,
    isUpgraded: (node: number) => boolean,
    directives: Readonly<Record<string, string>> = {},
  ): Promise<SimRing> {
    return new SimRing(seed, {
      nodes,
      machines: nodes + 1,
      directives: { partitions: '16', ...directives },
      program: (node) => (isUpgraded(node) ? undefined : released),
    }).bootstrap();
  }

  function startLoad(ring: SimRing): UpgradeLoad {
    const random = ring.time.stream('load');
    const load = new UpgradeLoad(
      (node) => {
        const connection = ring.connect(node);
        return (commands) => Promise.all(commands.map((words) => connection.send(...words)));
      },
      (limit) => random.below(limit),
    );
    for (const node of ring.present) load.start(node);
    return load;
  }

  async function allReport(ring: SimRing, field: string, value: string): Promise<boolean> {
    for (const node of ring.present) if ((await ring.info(node)).get(field) !== value) return false;
    return true;
  }

  const { UPGRADES: runs = '1' } = process.env;
  for (let seed = 1; seed <= Number(runs); seed += 1) {
    for (const [nodes, strict] of [
      [3, 'no'],
      [5, 'no'],
      [3, 'yes'],
      [5, 'yes'],
    ] as const) {
      it(`upgrades ${nodes} nodes without errors or lost writes (strict: ${strict}, seed ${seed})`, async () => {
        let upgraded = 0;
        const ring = await startRing(seed, nodes, (node) => node < upgraded, {
          'quorum-strict': strict,
        });
        const load = startLoad(ring);
        for (const node of ring.present) {
          await ring.time.run(load.stop(node));
          await ring.time.run(ring.stop(node));
          await ring.time.advance(100);
          upgraded += 1;
          await ring.time.run(ring.start(node));
          load.start(node);
          await ring.time.advance(200);
          await ring.until(() => allReport(ring, 'hints_pending', '0'), 30_000, 'no hints remain');
          expect((await ring.info(0)).get('members_outdated')).to.equal(`${nodes - upgraded}`);
        }
        expect(await ring.time.run(load.findProblems(0))).to.deep.equal([]);
        expect(load.acknowledged).to.be.above(100 * nodes);

        for (const node of ring.present) await ring.time.run(ring.stop(node));
        await ring.time.run(ring.start(0));
        expect((await ring.info(0)).get('members_outdated'), 'as stored').to.equal('0');
      });
    }

    it(`admits a new member without errors or lost writes (seed ${seed})`, async () => {
      const ring = await startRing(seed, 3, (node) => node % 2 === 1);
      const load = startLoad(ring);
      await ring.time.run(ring.join(3, [0]));
      const isDone = async (): Promise<boolean> => {
        const status = (await ring.run(1, 'DYN.RING', 'STATUS')) as { transition: number };
        return status.transition === 0 && (await allReport(ring, 'members', '4'));
      };
      await ring.until(isDone, 60_000, 'the layout has changed');
      await ring.time.advance(200);
      expect(await ring.time.run(load.findProblems(0))).to.deep.equal([]);
    });
  }

  describe('colocated prefixes', () => {
    const prefixesOf = async (ring: SimRing, node: number) =>
      Object.values((await ring.run(node, 'CONFIG', 'GET', 'colocated-prefixes')) as object);

    for (const [creator, isUpgraded] of [
      ['version 0.3.0', (node: number) => node > 0],
      ['this build', (node: number) => node !== 1],
    ] as const) {
      it(`are absent if ${creator} creates a ring with members of both`, async () => {
        const ring = await startRing(1, 3, isUpgraded);
        expect(await prefixesOf(ring, 2)).to.deep.equal(['']);
        for (let at = 0; at < 20; at += 1) await ring.run(at % 3, 'SET', `bull:a:${at}`, at);
        for (let at = 0; at < 20; at += 1)
          expect(await ring.run((at + 1) % 3, 'GET', `bull:a:${at}`)).to.equal(`${at}`);
      });
    }

    it('cannot be given to a node that joins through version 0.3.0', async () => {
      const ring = await startRing(1, 3, (node) => node === 3);
      ring.reconfigured.set('n4', { 'colocated-prefixes': 'a:' });
      await ring.time.run(ring.join(3, [0]));
      expect(String(ring.at(3).startError)).to.contain('this ring was created with ""');
    });
  });

  it('refuses version 0.3.0 as a new member once all members are upgraded', async () => {
    let upgraded = 2;
    const ring = await startRing(1, 3, (node) => node < upgraded);
    upgraded = 3;
    await ring.time.run(ring.stop(2));
    await ring.time.run(ring.start(2));
    await ring.time.advance(2000);
    await ring.time.run(ring.join(3, [0]));
    expect(String(ring.at(3).startError)).to.contain('upgrade the joining node');
  });

  for (const [sender, coordinator] of [
    [current, old],
    [old, current],
  ]) {
    describe(`when ${sender} forwards to ${coordinator}`, () => {
      let ring: SimRing;
      let key: string;

      beforeEach(async () => {
        const versions = [sender, coordinator, coordinator];
        const isUpgraded = (node: number) => versions[node] === current;
        ring = await startRing(1, 3, isUpgraded, { 'peer-silence-ms': '10000' });
        for (let tag = 0, owners = ''; owners !== 'n2,n3,n1'; tag += 1) {
          expect(tag).to.be.below(1000);
          key = `{${tag}}`;
          owners = String(await ring.run(0, 'DYN.RING', 'OWNERS', key));
        }
      });

      it('keeps a write that reaches the substitute of a returning coordinator late', async () => {
        await ring.time.run(ring.stop(1));
        await ring.time.advance(200);
        ring.network.hold('n1', 'n3');
        const delayed = ring.connect(0).send('INCR', key);
        const next = ring.start(1).then(() => ring.connect(1).send('INCR', key));
        await ring.time.advance(1500);
        ring.network.release('n1', 'n3');
        expect(await ring.time.run(Promise.all([delayed, next]))).to.have.members([1, 2]);
      });

      it('deletes only the siblings that a tracking connection has seen', async () => {
        const connection = ring.connect(0);
        const send = (...words: string[]) => ring.time.run(connection.send(...words));
        expect(await send('DYN.CONTEXT', 'TRACK', 'ON')).to.equal('+OK');
        await send('SET', key, 'first');
        await send('SET', key, 'seen');
        await ring.run(0, 'DYN.PUT', key, '', 'unseen');
        expect(await send('GETDEL', key)).to.equal('seen');
        expect(await send('GET', key)).to.equal('unseen');
        await ring.run(0, 'DEL', key);
        await ring.run(0, 'SADD', key, 'member');
        expect(await send('DEL', key)).to.equal(1);
        expect(await send('EXISTS', key)).to.equal(0);
      });

      if (sender === old) return;

      it('reports a new key once, and keeps its writes in order', async () => {
        await ring.run(0, 'CONFIG', 'SET', 'notify-keyspace-events', 'En');
        const listener = ring.connect(0);
        await ring.time.run(listener.send('SUBSCRIBE', '__keyevent@0__:new'));
        const writer = ring.connect(0);
        const replies = ['INCR', 'INCR', 'GETDEL'].map((command) => writer.send(command, key));
        expect(await ring.time.run(Promise.all(replies))).to.deep.equal([1, 2, '2']);
        expect(ring.at(0).messagesTo(listener.session)).to.have.length(1);
      });
    });
  }
});

describe('a node that others have joined', () => {
  it('persists peer capabilities, and serves collections after restarting without its peers', async () => {
    const directives = { partitions: '8', quorum: '3 1 1' };
    const ring = await new SimRing(4, { nodes: 1, machines: 2, directives }).bootstrap();
    await ring.time.run(ring.join(1, [0]));
    await ring.time.advance(10_000);
    for (const node of [1, 0]) await ring.time.run(ring.stop(node));
    await ring.time.run(ring.start(0));
    await ring.time.advance(5000);
    expect(await ring.run(0, 'SADD', 'key', 'member')).to.equal(1);
  });
});
