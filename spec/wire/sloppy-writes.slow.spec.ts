/** Five server processes stay writable for ioredis when two are killed or partitioned away. */

import { expect } from 'chai';
import type { Redis } from 'ioredis';
import { type RingNode, RingProcess, readInfoField, until } from '../support/ring-process.ts';
import { PeerLinks } from '../trials/peer-links.ts';

const ttlSeconds = 10_000;
const minority = [0, 1];
const majority = [2, 3, 4];

interface Collection {
  add(redis: Redis, key: string, item: string): Promise<unknown>;
  read(redis: Redis, key: string): Promise<unknown[]>;
}

const collections: Readonly<Record<string, Collection>> = {
  hash: {
    add: (redis, key, item) => redis.hset(key, item, 1),
    read: (redis, key) => redis.hkeys(key),
  },
  set: {
    add: (redis, key, item) => redis.sadd(key, item),
    read: (redis, key) => redis.smembers(key),
  },
  list: {
    add: (redis, key, item) => redis.rpush(key, item),
    read: (redis, key) => redis.lrange(key, 0, -1),
  },
  zset: {
    add: (redis, key, item) => redis.zadd(key, 1, item),
    read: (redis, key) => redis.zrangebyscore(key, 1, 1),
  },
  stream: {
    add: (redis, key, item) => redis.xadd(key, '*', 'item', item),
    read: async (redis, key) => (await redis.xrange(key, '-', '+')).map(([, fields]) => fields[1]),
  },
  session: {
    add: (redis, key, item) => redis.multi().hset(key, item, 1).expire(key, ttlSeconds).exec(),
    read: (redis, key) => redis.hkeys(key),
  },
};

/** Keys of every type that share a hash tag, and so have the same owners. */
class KeyGroup {
  readonly #tag: string;
  readonly #owners: readonly string[];
  readonly #items: string[] = [];
  readonly #removers: string[] = [];
  #hasExpiry = false;

  constructor(tag: string, owners: readonly string[]) {
    this.#tag = tag;
    this.#owners = owners;
  }

  async populate(nodes: readonly RingNode[], redis: Redis): Promise<void> {
    await this.#add(redis, 'old');
    for (const type of Object.keys(collections)) await redis.expire(this.#key(type), ttlSeconds);
    for (const { name } of nodes) {
      await redis.sadd(this.#key(`deleted:${name}`), 'old');
      await redis.sadd(this.#key(`expiring:${name}`), 'old');
    }
    this.#hasExpiry = true;
  }

  /** Writes through each node of one side. */
  async write(side: readonly RingNode[]): Promise<void> {
    const owners = side.filter(({ name }) => this.#owners.includes(name)).length;
    for (const { client, name } of side) {
      const probe = async () => (await client.sadd(this.#key('probe'), name)) >= 0;
      await until(`${name} has failed over`, probe);
      await this.#add(client, name);
      if (owners < 2) {
        await expectRefusal(client.lpop(this.#key('list')));
        await expectRefusal(client.hsetnx(this.#key('hash'), 'refused', 1));
      }
      if (owners === 0) await expectRefusal(client.del(this.#key('set')));
      else if (this.#hasExpiry) {
        expect(await client.del(this.#key(`deleted:${name}`))).to.equal(1);
        expect(await client.expire(this.#key(`expiring:${name}`), ttlSeconds)).to.equal(1);
        this.#removers.push(name);
      }
    }
  }

  async check(redis: Redis): Promise<void> {
    for (const [type, { read }] of Object.entries(collections)) {
      const key = this.#key(type);
      expect((await redis.ttl(key)) > 0, key).to.equal(this.#hasExpiry || type === 'session');
      expect(await read(redis, key), key).to.have.members(this.#items);
    }
    for (const item of this.#items) expect(await redis.get(this.#key(item))).to.equal(item);
    expect(await redis.get(this.#key('counter'))).to.equal(`${this.#items.length}`);
    for (const name of this.#removers) {
      expect(await redis.exists(this.#key(`deleted:${name}`))).to.equal(0);
      expect(await redis.ttl(this.#key(`expiring:${name}`))).to.be.above(0);
    }
  }

  async #add(redis: Redis, item: string): Promise<void> {
    for (const [type, { add }] of Object.entries(collections))
      await add(redis, this.#key(type), item);
    await redis.set(this.#key(item), item);
    await redis.incr(this.#key('counter'));
    this.#items.push(item);
  }

  #key(name: string): string {
    return `{${this.#tag}}${name}`;
  }
}

async function expectRefusal(reply: Promise<unknown>): Promise<void> {
  expect(await reply.catch(String)).to.match(/UNAVAILABLE/);
}

function untilAllReport(nodes: readonly RingNode[], field: string, value: number): Promise<void> {
  return until(`${field} is ${value}`, async () =>
    (await readInfoField(nodes, field)).every((found) => found === value),
  );
}

describe('sloppy writes in a ring of five processes', () => {
  let links: PeerLinks;
  let ring: RingProcess;
  let groups: KeyGroup[];

  beforeEach(async () => {
    links = new PeerLinks();
    ring = await RingProcess.start({
      nodes: 5,
      // A busy test machine must not cause further failures.
      directives: [
        '--sloppy-increments',
        'yes',
        '--peer-silence-ms',
        '3000',
        '--request-timeout-ms',
        '10000',
      ],
      peerHost: PeerLinks.hostOf,
      prepare: (node, index) => links.open(node, index),
    });
    await links.identify(ring.nodes);
    groups = [];
    // Every set of owners gets one group of existing keys and one of new keys.
    const counts = new Map<string, number>();
    for (let tag = 0; tag < 300; tag += 1) {
      const owners = (await ring.node(0).ownersOf(`${tag}`)).sort();
      const count = counts.get(owners.join()) ?? 0;
      if (count === 2) continue;
      counts.set(owners.join(), count + 1);
      const group = new KeyGroup(`${tag}`, owners);
      if (count === 0) await group.populate(ring.nodes, ring.node(0).client);
      groups.push(group);
    }
  });

  afterEach(async () => {
    links.setBetween(minority, majority);
    await ring.remove();
    links.close();
  });

  async function writeOn(indexes: readonly number[]): Promise<void> {
    const side = indexes.map((index) => ring.node(index));
    await untilAllReport(side, 'members_up', side.length);
    await Promise.all(groups.map((group) => group.write(side)));
  }

  async function checkMerged(counter: string): Promise<void> {
    await ring.waitUntilAllUp();
    expect(Math.max(...(await readInfoField(ring.nodes, counter)))).to.be.above(0);
    await ring.waitForHintDelivery();
    await untilAllReport(ring.nodes, 'unowned_records_pending', 0);
    for (const { client } of ring.nodes)
      await Promise.all(groups.map((group) => group.check(client)));
  }

  it('are accepted while two nodes are dead, and reach them afterwards', async () => {
    for (const index of minority) await ring.node(index).kill();
    await writeOn(majority);
    await Promise.all(minority.map((index) => ring.restart(index)));
    await checkMerged('writes_sloppy_owner');
  });

  it('are accepted on both sides of a partition, and merge when it heals', async () => {
    links.setBetween(minority, majority, { isCut: true });
    await Promise.all([writeOn(minority), writeOn(majority)]);
    links.setBetween(minority, majority);
    await checkMerged('writes_sloppy_fallback');
  });
});
