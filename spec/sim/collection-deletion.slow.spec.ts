/**
 * Deleting, overwriting or expiring a collection must remove all its acknowledged elements, even if
 * the coordinator has just restarted and has not received them yet.
 */
import { expect } from 'chai';
import { SimRing } from './sim-ring.ts';

/** Enough keys that every node is the preferred coordinator of some. */
const keysPerCommand = 8;
const deletingCommands: readonly (readonly [verb: string, ...more: readonly string[]])[] = [
  ['DEL'],
  ['SET', 'string'],
  ['SET', 'string', 'KEEPTTL'],
  ['PEXPIRE', '1'],
];

describe('a hash created while its preferred coordinator was down', () => {
  it('is removed entirely by DEL, SET or PEXPIRE right after the coordinator returns', async () => {
    // Without hints, the coordinator receives the hash only later, through anti-entropy.
    const directives = { 'hint-quota-bytes': '0' };
    const ring = await new SimRing(76, { nodes: 3, directives }).bootstrap();
    const plans = deletingCommands.flatMap(([verb, ...more], kind) =>
      Array.from({ length: keysPerCommand }, (_, at) => ({ key: `hash${kind}.${at}`, verb, more })),
    );
    await ring.time.run(ring.stop(1));
    for (const { key } of plans) await ring.run(0, 'HSET', key, 'old', 1);
    await ring.time.run(ring.start(1));
    const session = ring.session(2);
    const replies = plans.map(({ key, verb, more }) => ring.begin(2, session, verb, key, ...more));
    for (const reply of replies) expect(String(await ring.time.run(reply))).to.match(/^1|OK$/);
    await ring.time.advance(10_000);
    for (const { key, verb } of plans) {
      const type = verb === 'SET' ? '+string' : '+none';
      expect(await ring.run(0, 'TYPE', key), `${verb} ${key}`).to.equal(type);
      await ring.run(0, 'DEL', key);
      await ring.run(0, 'HSET', key, 'new', 1);
      expect(await ring.run(0, 'HKEYS', key), `${verb} ${key}`).to.deep.equal(['new']);
    }
  });
});

describe('an expired hash', () => {
  it('does not regain old fields from a stale owner when the key is recreated', async () => {
    const ring = await new SimRing(77, { nodes: 3 }).bootstrap();
    const keys = Array.from({ length: 5 * keysPerCommand }, (_, at) => `session${at}`);
    for (const key of keys) {
      for (const field of ['packed', 'old']) await ring.run(0, 'HSET', key, field, 1);
      await ring.run(0, 'PEXPIRE', key, 100);
    }
    const records = async (node: number): Promise<number> =>
      Number((await ring.info(node)).get('records'));
    const before = await records(0);
    // Pause the third owner in short bursts, so that its peers do not mark it as down.
    const isCleaned = async (): Promise<boolean> => {
      ring.pause(2);
      await ring.time.advance(150);
      if ((await records(0)) < before && (await records(1)) < before) return true;
      ring.resume(2);
      return false;
    };
    await ring.until(isCleaned, 60_000, 'two owners have removed old fields');
    for (const node of [2, 1, 0]) ring.crash(node, 'process');
    await Promise.all([0, 1].map((node) => ring.time.run(ring.start(node))));
    for (const key of keys) await ring.run(1, 'HSET', key, 'new', 1);
    await ring.startAll();
    await ring.time.advance(10_000);
    for (const key of keys) {
      expect(await ring.run(1, 'HKEYS', key), key).to.deep.equal(['new']);
    }
  });

  it('neither reappears empty nor expires a recreated key when all clocks are set back', async () => {
    const ring = await new SimRing(78, { nodes: 3 }).bootstrap();
    await ring.run(0, 'HSET', 'session', 'old', 1);
    await ring.run(0, 'HSET', 'other', 'old', 1);
    for (const key of ['session', 'other']) await ring.run(0, 'PEXPIRE', key, 100);
    // Wait until the owners have agreed that the expired fields are deleted.
    await ring.time.advance(20_000);
    for (const machine of ring.machines) machine.offsetMs -= 600_000;
    await ring.time.advance(3000);
    expect(await ring.run(1, 'HSET', 'session', 'new', 1)).to.equal(1);
    expect(await ring.run(1, 'PTTL', 'session')).to.equal(-1);
    await ring.time.advance(25_000);
    for (const node of [0, 1, 2]) {
      expect(await ring.run(node, 'HKEYS', 'session')).to.deep.equal(['new']);
      expect(await ring.run(node, 'KEYS', '*')).to.deep.equal(['session']);
    }
  });
});

describe('a hash that was flushed, recreated and deleted while an owner was down', () => {
  it('leaves no rows after the returning owner merges its pre-flush data', async () => {
    const ring = await new SimRing(95, { nodes: 3 }).bootstrap();
    const keys = Array.from({ length: 200 }, (_, at) => `hash${at}`);
    const forAll = (name: string, ...words: readonly string[]): Promise<unknown> =>
      ring.time.run(Promise.all(keys.map((key) => ring.connect(0).send(name, key, ...words))));
    await forAll('HSET', ...[...'fghijklm'].flatMap((field) => [field, 'old']));
    await ring.time.advance(1500);
    await ring.time.run(ring.stop(2));
    await ring.run(0, 'FLUSHALL');
    await ring.time.advance(10_000);
    await forAll('HSET', 'f', 'new');
    await forAll('DEL');
    await ring.time.run(ring.start(2));
    await ring.time.advance(10 * 60_000);
    for (const node of ring.present) {
      expect((await ring.info(node)).get('records'), `n${node + 1}`).to.equal('0');
    }
  });
});

describe('expired hashes', () => {
  it('are purged without running a transaction per key', async () => {
    const ring = await new SimRing(77, { nodes: 3 }).bootstrap();
    for (let at = 0; at < 30; at += 1) {
      await ring.run(0, 'HSET', `hash${at}`, 'a', 1, 'b', 2);
      await ring.run(0, 'PEXPIRE', `hash${at}`, 1000);
    }
    const marks: string[] = [];
    ring.onMark = (name) => marks.push(name);
    await ring.time.advance(200_000);
    expect(marks).to.not.include('elements asked for');
    for (const node of ring.present) {
      expect((await ring.info(node)).get('records'), `at n${node + 1}`).to.equal('0');
    }
  });
});
