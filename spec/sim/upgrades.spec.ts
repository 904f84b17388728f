/** Mixed-version rings: counters during upgrades and downgrades, and capability checks. */
import { expect } from 'chai';
import { Deferred } from '../../lib/base/later.ts';
import { releasedNode } from './released-program.ts';
import type { Program } from './sim-machine.ts';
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
  readonly #ends = [0, 1, 2].map(() => new Deferred<'-UNCERTAIN'>());
  #isOver = false;
  #playing = 0;

  constructor(ring: SimRing) {
    this.#ring = ring;
    for (let client = 0; client < clients; client += 1) void this.#play(client);
  }

  async restart(node: number): Promise<void> {
    const ring = this.#ring;
    await ring.time.run(ring.stop(node));
    this.#ends[node]?.resolve('-UNCERTAIN');
    this.#ends[node] = new Deferred();
    await ring.time.advance(200);
    await ring.time.run(ring.start(node));
  }

  /** Stops the clients and describes each counter whose value contradicts their replies. */
  async mistakes(): Promise<readonly string[]> {
    this.#isOver = true;
    await this.#ring.until(() => this.#playing === 0, 20_000, 'all clients have finished');
    await this.#ring.time.advance(1000);
    const found: string[] = [];
    for (const [key, { least, most }] of this.#counted) {
      const value = Number(await this.#ring.run(0, 'GET', key));
      if (value < least || value > most) found.push(`${key} is ${value}, not ${least} to ${most}`);
    }
    return found;
  }

  async #play(client: number): Promise<void> {
    this.#playing += 1;
    const random = this.#ring.time.stream(`client ${client}`);
    while (!this.#isOver) {
      await this.#pause(random.below(2 * thinkMs));
      const node = random.below(3);
      const key = keys[random.below(keys.length)] ?? '';
      if (!this.#ring.at(node).isUp) continue;
      const answer = await (client % 2 === 0 ? this.#increment(node, key) : this.#add(node, key));
      const counted = this.#counted.get(key);
      if (counted === undefined || answer === 'refused') continue;
      counted.most += 1;
      if (answer === 'done') counted.least += 1;
    }
    this.#playing -= 1;
  }

  async #increment(node: number, key: string): Promise<'done' | 'refused' | 'unknown'> {
    const answer = await this.#asker(node)('INCR', key);
    if (String(answer).startsWith('-UNCERTAIN')) return 'unknown';
    return typeof answer === 'string' ? 'refused' : 'done';
  }

  async #add(node: number, key: string): Promise<'done' | 'refused' | 'unknown'> {
    const ask = this.#asker(node);
    if ((await ask('WATCH', key)) !== '+OK') return 'refused';
    const before = Number((await ask('GET', key)) ?? 0);
    if (Number.isNaN(before)) return 'refused';
    await ask('MULTI');
    await ask('SET', key, String(before + 1));
    const answer = await ask('EXEC');
    if (String(answer).startsWith('-UNCERTAIN')) return 'unknown';
    return Array.isArray(answer) && answer[0] === '+OK' ? 'done' : 'refused';
  }

  /** Opens a session and returns a function that sends commands on it. */
  #asker(node: number): (...words: string[]) => Promise<unknown> {
    const session = this.#ring.session(node);
    const end = this.#ends[node];
    return async (...words) => {
      if (end?.pending !== true || !this.#ring.at(node).isUp) return '-UNCERTAIN';
      return Promise.race([this.#ring.begin(node, session, ...words), end]);
    };
  }

  #pause(ms: number): Promise<void> {
    return new Promise((settle) => {
      this.#ring.time.timers().after(ms, settle);
    });
  }
}

describe('a mixed-version ring', () => {
  let released: Program | undefined;

  before(async function () {
    released = await releasedNode();
    if (released === undefined) this.skip();
  });

  const old = 'release 5394cea';
  const current = 'this build';
  const changes: readonly (readonly [string, Versions, number])[] = [
    ['the first member is upgraded', [old, old, old], 0],
    ['the last member is upgraded', [current, current, old], 2],
    ['a member is downgraded to release 5394cea', [current, current, current], 0],
  ];
  for (const [what, versions, index] of changes) {
    it(`keeps every acknowledged increment while ${what}`, async () => {
      for (const seed of seeds) {
        const now: Version[] = [...versions];
        const ring = new SimRing(seed, {
          nodes: 3,
          directives: { partitions: '8' },
          program: (at) => (now[at] === old ? released : undefined),
        });
        await ring.found();
        const counters = new Counters(ring);
        await ring.time.advance(300);
        now[index] = now[index] === old ? current : old;
        await counters.restart(index);
        await ring.time.advance(700);
        expect(await counters.mistakes(), `seed ${seed}`).to.deep.equal([]);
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
      const released = await releasedNode();
      if (released === undefined) this.skip();
      const program = (at: number) => (at === 2 ? released : undefined);
      const directives = { partitions: '8' };
      const ring = await new SimRing(2, { nodes: 2, machines: 3, directives, program }).found();
      await ring.run(0, write, 'key', 'value');
      void ring.join(2, [0]);
      await ring.time.advance(20_000);
      expect((await ring.info(0)).get('members')).to.equal(members);
    });
  }
});

describe('a ring with a member running release 5394cea', () => {
  it('refuses commands that the older member cannot fully support', async function () {
    const released = await releasedNode();
    if (released === undefined) this.skip();
    const program = (at: number) => (at === 2 ? released : undefined);
    const ring = await new SimRing(5, {
      nodes: 3,
      directives: { partitions: '8' },
      program,
    }).found();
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
    const ring = await new SimRing(4, { nodes: 1, machines: 2, directives }).found();
    await ring.time.run(ring.join(1, [0]));
    await ring.time.advance(10_000);
    for (const node of [1, 0]) await ring.time.run(ring.stop(node));
    await ring.time.run(ring.start(0));
    await ring.time.advance(5000);
    expect(await ring.run(0, 'SADD', 'key', 'member')).to.equal(1);
  });
});
