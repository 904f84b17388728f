/** Mixed-version rings: counters during upgrades and downgrades, and capability checks. */
import { expect } from 'chai';
import { Deferred } from '../../lib/base/maybe-promise.ts';
import { loadReleasedNode } from './released-program.ts';
import type { NodeRelease } from './sim-machine.ts';
import { SimRing } from './sim-ring.ts';

type Version = 'release 5394cea' | 'this build';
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

  const old = 'release 5394cea';
  const current = 'this build';
  const changes: readonly (readonly [string, Versions, number])[] = [
    ['the first member is upgraded', [old, old, old], 0],
    ['the last member is upgraded', [current, current, old], 2],
    ['a member is downgraded to release 5394cea', [current, current, current], 0],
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
});

describe('a node running release 5394cea', () => {
  for (const [write, members] of [
    ['SET', '3'],
    ['SADD', '2'],
  ] as const) {
    it(`${members === '3' ? 'joins' : 'cannot join'} a ring after a ${write}`, async function () {
      const released = await loadReleasedNode();
      if (released === undefined) this.skip();
      const program = (at: number) => (at === 2 ? released : undefined);
      const directives = { partitions: '8' };
      const ring = await new SimRing(2, { nodes: 2, machines: 3, directives, program }).bootstrap();
      await ring.run(0, write, 'key', 'value');
      void ring.join(2, [0]);
      await ring.time.advance(20_000);
      expect((await ring.info(0)).get('members')).to.equal(members);
    });
  }
});

describe('a ring with a member running release 5394cea', () => {
  it('refuses commands that the older member cannot fully support', async function () {
    const released = await loadReleasedNode();
    if (released === undefined) this.skip();
    const program = (at: number) => (at === 2 ? released : undefined);
    const ring = await new SimRing(5, {
      nodes: 3,
      directives: { partitions: '8' },
      program,
    }).bootstrap();
    for (const line of ['CLIENT TRACKING ON', 'SAVE', 'BGSAVE', 'DYN.LOAD']) {
      expect(await ring.run(0, ...line.split(' ')), line).to.match(
        /^-ERR .* wait .*; n3 does not$/,
      );
    }
    expect(await ring.run(0, 'CLIENT', 'TRACKING', 'OFF')).to.equal('+OK');
  });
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
