/** The procedures of docs/operating/regions.md, on two regions of real processes that use TLS. */

import { expect } from 'chai';
import { createAuthority, issueCertificate } from '../support/certificate-authority.ts';
import { RegionProcesses } from '../support/region-processes.ts';
import { patient, type RingProcess, until } from '../support/ring-process.ts';
import { redynamo } from '../support/run-tool.ts';
import { describeIfInstalled } from '../support/server-process.ts';

const link = { delayMs: 40 };
const keys = ['a', 'b', 'c', 'd', 'e', 'f'];

describeIfInstalled('openssl', 'two regions of processes', () => {
  const regions = new RegionProcesses();
  const members = new Set<string>();
  let east: RingProcess;
  let west: RingProcess;
  let rounds = 0;
  let directives: string[];

  /** Increments each counter and adds a member to each set. Every other round removes a member. */
  async function write(ring: RingProcess): Promise<void> {
    rounds += 1;
    const [added, removed] = [`m${rounds}`, rounds % 2 === 0 ? `m${rounds - 1}` : 'none'];
    const writes = keys.map(async (key, at) => {
      const { client } = ring.node(at % ring.nodes.length);
      await client.incr(`count:${key}`);
      await client.sadd(`set:${key}`, added);
      await client.srem(`set:${key}`, removed);
    });
    await Promise.all(writes);
    members.add(added).delete(removed);
  }

  async function writeTwice(...rings: readonly RingProcess[]): Promise<void> {
    for (const ring of rings.flatMap((one) => [one, one])) await write(ring);
  }

  async function expectAllWrites(...rings: readonly RingProcess[]): Promise<void> {
    for (const { client } of rings.map((ring) => ring.node(1))) {
      for (const key of keys) {
        expect(await client.get(`count:${key}`)).to.equal(`${rounds}`);
        expect(await client.smembers(`set:${key}`)).to.have.members([...members]);
      }
    }
  }

  const tool = (...args: readonly string[]) => redynamo([...args, '--port', east.node(0).port]);

  before(async () => {
    const authority = createAuthority('regions');
    const { cert, key } = issueCertificate(authority);
    directives = [
      ...patient,
      ...['--region-secret', 'hunter2', '--tls-cluster', 'yes'],
      ...['--tls-ca-cert-file', authority.cert, '--tls-cert-file', cert, '--tls-key-file', key],
    ];
    regions.set(link);
    east = await regions.add({ nodes: 3, directives });
  });
  after(() => regions.remove());

  it('link while the first one serves writes', async () => {
    await writeTwice(east);
    let hasJoined = false;
    const joined = regions.add({ nodes: 3, directives }).finally(() => {
      hasJoined = true;
    });
    while (!hasJoined && rounds < 200) await writeTwice(east);
    west = await joined;
    expect((await tool('region', 'wait')).code).to.equal(0);
    await expectAllWrites(east, west);
    expect((await tool('region', 'status')).stdout).to.match(/^r2 +streaming /m);
  });

  it('converge after a cut that overflows the backlog', async () => {
    for (const { client } of [...east.nodes, ...west.nodes])
      await client.config('SET', 'region-backlog-bytes', '100');
    regions.set({ isCut: true });
    await writeTwice(east, west);
    regions.set(link);
    await regions.sync();
    await expectAllWrites(east, west);
  });

  for (const [at, name] of ['first', 'second'].entries()) {
    it(`converge after a crash of the ${name} region, which alone has some writes`, async () => {
      const [crashed, survivor] = at === 0 ? [east, west] : [west, east];
      regions.set({ isCut: true });
      await writeTwice(east, west);
      await crashed.killAll('SIGKILL');
      await writeTwice(survivor);
      regions.set(link);
      await crashed.restartAllWithoutSeeds();
      await regions.sync();
      await expectAllWrites(east, west);
    });
  }

  it('lose only the writes of a destroyed region that are younger than its lag', async () => {
    const { client } = east.node(0);
    const acknowledgedAtMs: number[] = [];
    const mark = async (count: number) => {
      for (let left = count; left > 0; left -= 1) {
        await west.node(left % 3).client.set(`mark:${acknowledgedAtMs.length}`, 1);
        acknowledgedAtMs.push(Date.now());
      }
    };
    await mark(50);
    await regions.sync();
    await mark(200);
    regions.set({ isCut: true });
    await mark(50);
    await west.killAll('SIGKILL');
    const askedAtMs = Date.now();
    const status = (await client.call('DYN.REGION', 'STATUS')) as unknown[];
    const fields = status.flat(2);
    const reportedUpToMs = askedAtMs - Number(fields[fields.indexOf('lag-ms') + 1]);
    const marks = await client.mget(acknowledgedAtMs.map((_, at) => `mark:${at}`));
    const firstLost = marks.indexOf(null);
    expect(firstLost).to.be.within(50, 250);
    expect(acknowledgedAtMs[firstLost]).to.be.at.least(reportedUpToMs);
  });

  it('flush again once the destroyed region is removed', async () => {
    regions.set(link);
    const { client } = east.node(0);
    await until('r2 is unreachable', async () =>
      /^r2 +unreachable /m.test((await tool('region', 'status')).stdout),
    );
    expect(await client.flushall().catch(String)).to.include('UNAVAILABLE region r2');
    expect((await tool('region', 'remove', 'r2', '--yes')).code).to.equal(0);
    await expectAllWrites(east);
    expect(await client.flushall()).to.equal('OK');
  });
});
