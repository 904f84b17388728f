/** A ring is upgraded from the previous release, one node at a time. The tests run in order. */

import { randomInt } from 'node:crypto';
import { expect } from 'chai';
import type { Redis } from 'ioredis';
import { RawClient } from '../support/raw-client.ts';
import { buildRelease, latestRelease } from '../support/released-build.ts';
import { patient, type RingNode, RingProcess, until } from '../support/ring-process.ts';
import { type SendCommands, UpgradeLoad } from '../support/upgrade-load.ts';

/** For each type, a write that adds item number `n`, and a read that counts the items. */
const types: Record<string, (key: string, n: number) => readonly [string, string]> = {
  string: (key) => [`APPEND ${key} x`, `STRLEN ${key}`],
  counter: (key) => [`INCR ${key}`, `GET ${key}`],
  bitmap: (key, n) => [`SETBIT ${key} ${n} 1`, `BITCOUNT ${key}`],
  hyperloglog: (key, n) => [`PFADD ${key} ${n}`, `PFCOUNT ${key}`],
  hash: (key, n) => [`HSET ${key} ${n} x`, `HLEN ${key}`],
  list: (key, n) => [`RPUSH ${key} ${n}`, `LLEN ${key}`],
  set: (key, n) => [`SADD ${key} ${n}`, `SCARD ${key}`],
  zset: (key, n) => [`ZADD ${key} ${n} ${n}`, `ZCARD ${key}`],
  geo: (key, n) => [`GEOADD ${key} ${n} ${n} ${n}`, `ZCARD ${key}`],
  stream: (key, n) => [`XADD ${key} * n ${n}`, `XLEN ${key}`],
};

function run({ client }: RingNode, line: string): Promise<unknown> {
  const [command = '', ...args] = line.split(' ');
  return client.call(command, args);
}

const stepsPerPhase = 100;
/** The values of `quorum-strict` with which clients run side by side. */
const policies = ['no', 'yes'];

function sendTo(client: Redis): SendCommands {
  const toPlain = (reply: unknown): unknown => {
    if (Array.isArray(reply)) return reply.map(toPlain);
    return reply instanceof Error ? `-${reply.message}` : reply;
  };
  return (commands) =>
    Promise.all(
      commands.map(([name = '', ...args]) => client.call(name, args).then(toPlain, toPlain)),
    );
}

describe('a rolling upgrade under load', () => {
  const clients: Redis[] = [];
  let ring: RingProcess;
  /** One for each of the `policies`, each in a database of its own. */
  let loads: readonly UpgradeLoad[] = [];
  let programs: (string | undefined)[];

  function connect(index: number, db: number, strict: string): SendCommands {
    const client = ring.node(index).connect();
    clients.push(client);
    const send = sendTo(client);
    const configured = Promise.all([
      client.select(db),
      client.call('DYN.POLICY', 'quorum-strict', strict),
    ]);
    return (commands) => configured.then(() => send(commands));
  }

  async function waitForWrites(): Promise<void> {
    const targets = loads.map((load) => [load, load.acknowledged + stepsPerPhase] as const);
    await until('clients have written', async () =>
      targets.every(([load, target]) => load.acknowledged >= target),
    );
  }

  /** Restarts each node in turn with this build. */
  async function upgrade(): Promise<void> {
    for (const [index, node] of ring.nodes.entries()) {
      await Promise.all(loads.map((load) => load.stop(index)));
      await node.kill('SIGTERM');
      await waitForWrites();
      programs[index] = undefined;
      await ring.restart(index);
      for (const load of loads) load.start(index);
      await ring.waitUntilAllUp();
      await ring.waitForHintDelivery();
      await waitForWrites();
    }
    for (const node of ring.nodes) expect(await node.info('members_outdated')).to.equal('0');
  }

  afterEach(async () => {
    for (const index of ring?.nodes.keys() ?? []) for (const load of loads) void load.stop(index);
    for (const client of clients.splice(0)) client.disconnect();
    await ring?.remove();
  });

  for (const nodes of [3, 5]) {
    it(`loses no write and returns no error on ${nodes} nodes with default and strict clients`, async function () {
      const released = buildRelease(latestRelease) ?? this.skip();
      programs = new Array(nodes).fill(released);
      ring = await RingProcess.start({
        nodes,
        directives: patient,
        program: (index) => programs[index],
      });
      await ring.waitUntilStable();
      loads = policies.map(
        (policy, db) =>
          new UpgradeLoad(
            (index) => connect(index, db, policy),
            (limit) => randomInt(limit),
          ),
      );
      for (const index of ring.nodes.keys()) for (const load of loads) load.start(index);
      await waitForWrites();
      await upgrade();
      for (const load of loads) expect(await load.findProblems(0)).to.deep.equal([]);
    }).timeout(600_000);
  }
});

describe('a rolling upgrade from the previous release', () => {
  let ring: RingProcess;
  let upgraded = 0;
  let items = 0;
  /** For each node, a hash tag whose keys that node coordinates. */
  const tags = new Map<string, string>();

  /** Adds an item to every key through each node, and counts the items through the next node. */
  async function writeEveryType(): Promise<void> {
    for (const [index, node] of ring.nodes.entries()) {
      items += 1;
      const commands = [...tags.values()].flatMap((tag) =>
        Object.entries(types).map(([type, commandsFor]) => commandsFor(tag + type, items)),
      );
      await Promise.all(commands.map(([write]) => run(node, write)));
      for (const [, read] of commands) {
        expect(Number(await run(ring.node((index + 1) % 3), read)), read).to.equal(items);
      }
    }
  }

  before(async function () {
    const previous = buildRelease(latestRelease);
    if (previous === undefined) this.skip();
    ring = await RingProcess.start({
      nodes: 3,
      directives: patient,
      program: (index) => (index < upgraded ? undefined : previous),
    });
    await ring.waitUntilStable();
    for (let index = 0; tags.size < 3; index += 1) {
      const [owner = ''] = await ring.node(0).ownersOf(`{${index}}`);
      tags.set(owner, `{${index}}`);
    }
    await writeEveryType();
  });

  after(() => ring?.remove());

  for (const count of [1, 2, 3]) {
    describe(`with ${count} of 3 nodes upgraded`, () => {
      let client: RawClient | undefined;

      before(async () => {
        await ring.node(count - 1).kill('SIGTERM');
        upgraded = count;
        await ring.restart(count - 1);
        await ring.waitUntilAllUp();
        for (const node of ring.nodes.slice(0, count)) {
          const isInformed = async () => Number(await node.info('members_outdated')) === 3 - count;
          await until(`${node.name} knows the version of each member`, isInformed);
        }
      });

      afterEach(() => client?.close());

      it('keeps and accepts writes of every type', writeEveryType);

      it('forwards replies with repeated values between all nodes', async () => {
        const value = String(count).repeat(100_000);
        const fields = Array(20).fill('field');
        for (const tag of tags.values()) {
          await ring.node(0).client.hset(`${tag}long`, 'field', value);
          for (const node of ring.nodes) {
            const replies = await node.client
              .multi()
              .incr(`${tag}n`)
              .hmget(`${tag}long`, ...fields)
              .exec();
            expect(replies?.[1]).to.deep.equal([null, fields.map(() => value)]);
          }
        }
      });

      it('tracks undeclared keys of a forwarded script', async () => {
        const declared = `${tags.get('n3')}declared`;
        const key = `${tags.get('n3')}undeclared`;
        await ring.node(2).client.set(key, 'cached');
        const reader = await RawClient.connect(ring.node(0).port, { undecoded: true });
        client = reader;
        const receive = (text: string) =>
          until(`${text} is received`, async () => reader.received.includes(text));
        reader.send('HELLO 3\r\nCLIENT TRACKING ON\r\n');
        reader.send(`EVAL "return redis.call('GET', ARGV[1])" 1 ${declared} ${key}\r\n`);
        await receive('cached');
        await ring.node(2).client.set(key, 'changed');
        await receive(`invalidate\r\n*1\r\n$${key.length}\r\n${key}\r\n`);
      });

      it('restricts a forwarded script under a db= rule', async () => {
        const key = `${tags.get('n3')}guarded`;
        await run(ring.node(0), 'ACL SETUSER tenant reset on >secret ~* +@all db=0');
        client = await RawClient.connect(ring.node(0).port);
        expect(await client.command('AUTH', 'tenant', 'secret')).to.equal('OK');
        expect(await client.command('SET', key, 0)).to.equal('OK');
        const script = "redis.call('SELECT', ARGV[1]) return redis.call('INCR', KEYS[1])";
        const allowed = await client.command('EVAL', script, 1, key, 0);
        expect(String(allowed)).to.match(/^1$/);
        const denied = await client.command('EVAL', script, 1, key, 1);
        expect(String(denied)).to.match(/ERR The user .*database/);
        expect(await client.command('GET', key)).to.equal('1');
      });
    });
  }
});
