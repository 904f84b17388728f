/** Writes that reach a node whose storage is fenced, while the other owners could still store them. */
import { expect } from 'chai';
import { noop } from '../../lib/base/maybe-promise.ts';
import { SimRing } from './sim-ring.ts';

describe('a node with fenced storage', () => {
  const [fenced, fencedName] = [4, 'n5'];
  let ring: SimRing;
  /** Keys that the node coordinates while it is healthy. */
  let [key, other] = ['', ''];

  const ownersOf = async (name: string) =>
    (await ring.run(0, 'DYN.RING', 'OWNERS', name)) as readonly string[];

  async function findKey(prefix: string, fits: (owners: readonly string[]) => boolean) {
    for (let at = 0; ; at += 1) if (fits(await ownersOf(prefix + at))) return prefix + at;
  }

  async function start(strict = 'no'): Promise<void> {
    const directives = { 'quorum-strict': strict };
    ring = await new SimRing(1, { nodes: 5, directives }).bootstrap();
    await ring.time.advance(3000);
    key = await findKey('key', ([first]) => first === fencedName);
    other = await findKey('other', ([first]) => first === fencedName);
  }

  async function fence(): Promise<void> {
    ring.at(fenced).disk.setFreeBytes(0);
    ring.begin(fenced, ring.session(fenced), 'SET', other, 'x').listen(noop, noop);
    await ring.time.advance(5);
    expect((await ring.info(fenced)).get('storage_state')).to.equal('fenced');
  }

  /** Fences the storage while the node waits for the read quorum of these commands. */
  async function runWhileFencing(...commands: readonly (readonly string[])[]): Promise<unknown[]> {
    const links = [0, 1, 2, 3].map((peer) => [ring.at(peer).host, fencedName] as const);
    // Shortly after a write, the node would execute the next one without reading.
    await ring.time.advance(1000);
    for (const link of links) ring.network.hold(...link);
    const replies = commands.map((words) => ring.begin(fenced, ring.session(fenced), ...words));
    await ring.time.advance(5);
    await fence();
    for (const link of links) ring.network.release(...link);
    return ring.time.run(Promise.all(replies));
  }

  async function recover(): Promise<void> {
    ring.at(fenced).disk.setFreeBytes(Number.POSITIVE_INFINITY);
    const isCoordinating = async () =>
      Number((await ring.info(fenced)).get('leadership_term')) % 2 === 1;
    await ring.until(isCoordinating, 20_000, 'the node coordinates again');
  }

  it('keeps a member that was added while the disk failed', async () => {
    await start();
    await ring.run(0, 'SADD', key, 'before');
    expect(await runWhileFencing(['SADD', key, 'during'])).to.deep.equal([1]);
    await recover();
    expect(await ring.run(0, 'SMEMBERS', key)).to.have.members(['before', 'during']);
    await ring.run(0, 'SADD', key, 'after');
    expect(await ring.run(0, 'SREM', key, 'before', 'after')).to.equal(2);
    await ring.time.advance(10_000);
    expect(await ring.run(0, 'SMEMBERS', key)).to.deep.equal(['during']);
  });

  it('runs each waiting request on the result of the previous one', async () => {
    await start();
    const increments = Array.from({ length: 4 }, () => ['INCR', key]);
    expect(await runWhileFencing(...increments)).to.have.members([1, 2, 3, 4]);
    await recover();
    expect(await ring.run(0, 'GET', key)).to.equal('4');
  });

  for (const strict of ['no', 'yes']) {
    it(`passes on the writes of its clients, with quorum-strict ${strict}`, async () => {
      await start(strict);
      await fence();
      expect(await ring.run(fenced, 'MSET', key, '1', other, '2')).to.equal('+OK');
      expect(await ring.run(fenced, 'HSET', `{${key}}hash`, 'field', 'x')).to.equal(1);
      expect(await ring.run(0, 'MGET', key, other)).to.deep.equal(['1', '2']);
    });

    it(`is avoided as the only common owner of two keys, with quorum-strict ${strict}`, async () => {
      await start(strict);
      const owners = await ownersOf(key);
      const sharesOnlyFenced = (others: readonly string[]) =>
        others.filter((name) => owners.includes(name)).join() === fencedName;
      const far = await findKey('far', sharesOnlyFenced);
      await ring.run(0, 'RPUSH', key, 'a', 'b');
      await fence();
      await ring.time.advance(1000);
      expect(await ring.run(0, 'LMOVE', key, far, 'LEFT', 'RIGHT')).to.equal('a');
      await recover();
      expect(await ring.run(1, 'LRANGE', key, '0', '-1')).to.deep.equal(['b']);
      expect(await ring.run(1, 'LRANGE', far, '0', '-1')).to.deep.equal(['a']);
    });
  }

  it('refuses a transaction that it cannot pass on, and no other owner applies it', async () => {
    await start();
    const owners = await ownersOf(key);
    const far = await findKey('far', (others) => others.every((name) => name !== fencedName));
    const third = await findKey('third', (others) =>
      owners.every((name) => name === fencedName || !others.includes(name)),
    );
    await fence();
    await ring.time.advance(1000);
    const script = "for _, name in ipairs(KEYS) do redis.call('SADD', name, 'x') end";
    expect(await ring.run(fenced, 'EVAL', script, 3, key, far, third)).to.match(/^-MISCONF /);
    await recover();
    expect(await ring.run(0, 'EXISTS', key, far, third)).to.equal(0);
  });
});
