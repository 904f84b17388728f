/** SCAN over a database whose keys are a small part of the records. */
import { expect } from 'chai';
import { keyFamilies, parseDataKey } from '../../lib/storage/engine/keys.ts';
import { SimRing } from './sim-ring.ts';

const range = (length: number): number[] => Array.from({ length }, (_, at) => at);
/** Those that do not fit in a pack have records. */
const fields = range(200).flatMap((field) => [field, 1]);
const isEntry = (key: Buffer): boolean => key[0] === keyFamilies.keyList;

async function scan(
  ring: SimRing,
  between: () => Promise<unknown> = async () => {},
): Promise<string[]> {
  const keys: string[] = [];
  let cursor = '0';
  do {
    const [next, page] = (await ring.run(0, 'SCAN', cursor, 'COUNT', 20)) as [string, string[]];
    keys.push(...page);
    cursor = next;
    await between();
  } while (cursor !== '0');
  return keys.sort();
}

async function filled(nodes: number): Promise<{ ring: SimRing; keys: Set<string> }> {
  const ring = await new SimRing(1, { nodes, directives: { appendfsync: 'always' } }).bootstrap();
  const keys = new Set(range(100).map((at) => `hash${at}`));
  for (const key of keys) await ring.run(0, 'HSET', key, ...fields);
  return { ring, keys };
}

/** Returns the keys, and checks that the scan has opened no cursor over the records. */
async function scanList(ring: SimRing): Promise<string[]> {
  const { disk } = ring.at(0);
  const cursor = disk.cursor.bind(disk);
  const families = new Set<number | undefined>();
  disk.cursor = (keys) => {
    families.add(keys.from[0]);
    return cursor(keys);
  };
  const keys = await scan(ring);
  disk.cursor = cursor;
  expect([families.has(keyFamilies.keyList), families.has(keyFamilies.data)]).to.deep.equal([
    true,
    false,
  ]);
  return keys;
}

describe('key lists', () => {
  for (const nodes of [1, 3]) {
    it(`are built by a scan, follow writes and survive a crash on ${nodes} node(s)`, async () => {
      const { ring, keys } = await filled(nodes);
      let count = 0;
      await scan(ring, async () => {
        for (const _ of range(5)) {
          count += 1;
          await ring.run(0, 'SET', `new${count}`, 1);
          await ring.run(0, 'DEL', `hash${count}`);
          keys.add(`new${count}`).delete(`hash${count}`);
        }
      });
      await ring.run(0, 'SET', 'last', 1);
      ring.crash(0, 'power');
      await ring.time.run(ring.start(0));
      await ring.time.advance(20_000);
      expect(await (nodes === 1 ? scanList : scan)(ring)).to.deep.equal([...keys, 'last'].sort());
    });
  }

  it('let a literal prefix skip the rows of other keys', async () => {
    const { ring } = await filled(1);
    await scan(ring);
    await ring.time.run(ring.stop(0));
    await ring.time.run(ring.start(0));
    const { disk } = ring.at(0);
    const get = disk.get.bind(disk);
    const read = new Set<string>();
    disk.get = (key, ...rest) => {
      if (key[0] === keyFamilies.data) read.add(String(parseDataKey(key).key));
      return get(key, ...rest);
    };
    expect(await ring.run(0, 'KEYS', 'hash7?')).to.have.members(
      range(10).map((at) => `hash7${at}`),
    );
    expect(new Set([...read].map((key) => key.slice(0, 5)))).to.deep.equal(new Set(['hash7']));
  });

  it('are dropped if an entry is corrupt', async () => {
    const { ring, keys } = await filled(1);
    await scan(ring);
    expect(ring.at(0).disk.flipBit(isEntry)).not.to.equal(undefined);
    expect(await scan(ring)).to.deep.equal([...keys].sort());
  });

  it('are not used after a release that does not maintain them has run', async () => {
    const { ring, keys } = await filled(1);
    await scan(ring);
    await ring.time.run(ring.stop(0));
    let entries = 0;
    ring
      .at(0)
      .disk.drop(
        (key) =>
          (key.length === 1 && key[0] === keyFamilies.index) || (isEntry(key) && entries++ === 0),
      );
    await ring.time.run(ring.start(0));
    expect(await scan(ring)).to.deep.equal([...keys].sort());
  });
});
