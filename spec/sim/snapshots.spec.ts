/** Checks that dumps are snapshots while clients write and members fail (rule: ring snapshots). */
import { expect } from 'chai';
import { decodeDump } from '../../lib/redis/rdb/dump.ts';
import { DumpFileReader } from '../../lib/redis/rdb/dump-file.ts';
import { SimRing, type SimRingOptions } from './sim-ring.ts';

const accounts = Array.from({ length: 12 }, (_, n) => `account:${n}`);
const links = Array.from({ length: 8 }, (_, n) => `link:${n}`);

interface Dump {
  readonly numbers: ReadonlyMap<string, number>;
  readonly caveat: string | undefined;
}

/** Runs transfers between accounts, and one client that sets each link after the previous one. */
class Bank {
  readonly ring: SimRing;
  /** The last value that all links have acknowledged. */
  lastRound = 0;
  longestMs = 0;
  #isStopped = false;
  readonly #clients: Promise<void>[] = [];

  static async open(seed: number, options: SimRingOptions): Promise<Bank> {
    const bank = new Bank(await new SimRing(seed, options).bootstrap());
    for (const key of accounts) await bank.ring.run(0, 'HSET', key, 'balance', 100);
    for (let client = 0; client < 6; client += 1) bank.#clients.push(bank.#transfer(client));
    bank.#clients.push(bank.#count());
    await bank.ring.time.advance(100);
    return bank;
  }

  private constructor(ring: SimRing) {
    this.ring = ring;
  }

  /** The clients use only the first two nodes, which the tests leave running. */
  async #send(client: number, requests: readonly (string | number)[][]): Promise<unknown> {
    const { ring } = this;
    const node = client % Math.min(2, ring.machines.length);
    const session = ring.session(node);
    const startMs = ring.time.nowMs;
    let reply: unknown;
    for (const words of requests) reply = await ring.begin(node, session, ...words);
    this.longestMs = Math.max(this.longestMs, ring.time.nowMs - startMs);
    await new Promise((resolve) => ring.time.timers().after(1, () => resolve(undefined)));
    return reply;
  }

  async #transfer(client: number): Promise<void> {
    const random = this.ring.time.stream(`client ${client}`);
    while (!this.#isStopped) {
      const [from = '', to = ''] = random.shuffled(accounts);
      await this.#send(client, [
        ['MULTI'],
        ['HINCRBY', from, 'balance', -7],
        ['HINCRBY', to, 'balance', 7],
        ['EXEC'],
      ]);
    }
  }

  async #count(): Promise<void> {
    while (!this.#isStopped) {
      for (const [at, key] of links.entries())
        while ((await this.#send(at, [['SET', key, this.lastRound + 1]])) !== '+OK');
      this.lastRound += 1;
    }
  }

  /** Calls `during` once the save has begun. */
  async save(during: () => Promise<unknown> = async () => {}): Promise<Dump> {
    const { ring, lastRound } = this;
    const saved = ring.begin(0, ring.session(0), 'SAVE');
    await during();
    expect(await ring.time.run(saved)).to.equal('+OK');
    const dump = await readDump(ring);
    for (const key of links) expect(dump.numbers.get(key) ?? 0).to.be.at.least(lastRound);
    return dump;
  }

  async close(): Promise<void> {
    this.#isStopped = true;
    await this.ring.time.run(Promise.all(this.#clients));
  }
}

async function readDump(ring: SimRing): Promise<Dump> {
  const file = (await ring.time.run(ring.at(0).disk.files.read('dump.rdb'))) as Buffer;
  const numbers = new Map<string, number>();
  let caveat: string | undefined;
  for (const part of new DumpFileReader().take(file)) {
    if ('caveat' in part) ({ caveat } = part);
    if (!('dump' in part)) continue;
    const value = decodeDump(part.dump);
    expect([...numbers.keys()]).not.to.include(`${part.key}`);
    if (value.type === 'hash') numbers.set(`${part.key}`, Number(value.fields[0]?.[1]));
    else if (value.type === 'string') numbers.set(`${part.key}`, Number(`${value.bytes}`));
  }
  return { numbers, caveat };
}

function expectSnapshot({ numbers, caveat }: Dump): void {
  expect(caveat).to.equal(undefined);
  expect(accounts.reduce((sum, key) => sum + Number(numbers.get(key)), 0)).to.equal(1200);
  const values = links.map((key) => numbers.get(key) ?? 0);
  expect(values).to.deep.equal(values.toSorted((a, b) => b - a));
  expect(Math.max(...values) - Math.min(...values)).to.be.at.most(1);
}

describe('a dump during transfers', () => {
  for (const nodes of [1, 3, 5]) {
    it(`is a snapshot on ${nodes} nodes, and pauses writes only briefly`, async () => {
      const bank = await Bank.open(nodes, { nodes, snapshotPartBytes: 2000 });
      for (let round = 0; round < 6; round += 1) expectSnapshot(await bank.save());
      expect(bank.longestMs).to.be.below(300);
      const info = await bank.ring.info(0, 'persistence');
      expect(info.get('rdb_last_bgsave_consistency')).to.equal('snapshot');
      await bank.close();
    });
  }

  for (const how of ['stop', 'crash'] as const) {
    it(`is a snapshot wherever a member's ${how} falls`, async () => {
      const bank = await Bank.open(11, { nodes: 5, snapshotPartBytes: 2000 });
      const { ring } = bank;
      for (const [round, delayMs] of [0, 2, 6, 30].entries()) {
        const node = 2 + (round % 3);
        const dump = await bank.save(async () => {
          await ring.time.advance(delayMs);
          if (how === 'stop') await ring.time.run(ring.stop(node));
          else ring.crash(node, 'process');
        });
        expectSnapshot(dump);
        expectSnapshot(await bank.save(() => ring.startAll()));
      }
      await bank.close();
    });
  }

  it('is not taken for a snapshot while a member that it cannot pause still writes', async () => {
    const bank = await Bank.open(12, { nodes: 5 });
    const { ring } = bank;
    for (const [from, to] of [[0, 1] as const, [1, 0] as const]) ring.cut(from, to);
    await ring.time.advance(3000);
    const dump = await bank.save();
    expect(dump.caveat).to.match(/^no snapshot could be taken/);
    expect(dump.numbers.size).to.equal(accounts.length + links.length);
    const info = await ring.info(0, 'persistence');
    expect(info.get('rdb_last_bgsave_consistency')).to.equal('per-key');
    await bank.close();
  });

  it('does not keep writes paused if the saving node dies', async () => {
    const ring = await new SimRing(13, { nodes: 3 }).bootstrap();
    for (let delayMs = 0.5; delayMs < 4; delayMs += 1) {
      void ring.begin(2, ring.session(2), 'BGSAVE');
      await ring.time.advance(delayMs);
      ring.crash(2, 'process');
      await ring.time.advance(1000);
      for (const key of accounts) expect(await ring.run(0, 'INCR', key)).to.be.above(0);
      await ring.startAll();
    }
  });
});

describe('a dump of a ring whose members restart one after another', () => {
  it('has every key once, and says that it is not a snapshot', async () => {
    const ring = await new SimRing(14, { nodes: 5, snapshotPartBytes: 1 }).bootstrap();
    const keys = Array.from({ length: 300 }, (_, n) => `key:${n}`);
    for (const key of keys) await ring.run(0, 'SET', key, 1);
    const saved = ring.begin(0, ring.session(0), 'SAVE');
    await ring.time.advance(100);
    ring.pause(0);
    await ring.time.run(Promise.all([1, 2, 3, 4].map((node) => ring.stop(node))));
    await ring.time.run(Promise.all([1, 2, 3, 4].map((node) => ring.start(node))));
    ring.resume(0);
    expect(await ring.time.run(saved)).to.equal('+OK');
    const { numbers, caveat } = await readDump(ring);
    expect([...numbers.keys()]).to.have.members(keys);
    expect(caveat).to.match(/^the snapshot could not be read/);
  });
});
