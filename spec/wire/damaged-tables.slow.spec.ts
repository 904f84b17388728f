/** Damages the LevelDB tables of running servers, after their startup check has passed. */
import { closeSync, openSync, readdirSync, readFileSync, writeSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { type RingNode, type RingProcess, until, useRing } from '../support/ring-process.ts';

const names = (count: number): string[] => Array.from({ length: count }, (_, at) => `m${1e4 + at}`);

/** Leaves the node with its data in tables, and nothing in its caches. */
async function moveToTables(ring: RingProcess, index: number): Promise<void> {
  const node = ring.node(index);
  await node.kill('SIGTERM');
  await ring.restart(index);
  await ring.waitUntilAllUp();
  await until('the storage is verified', async () => (await node.info('storage_state')) === 'ok');
}

/** XORs `mask` into every table of the node, `offset` bytes into each occurrence of `text`. */
function damage({ dir }: RingNode, text: string, offset: number, mask: number): void {
  let count = 0;
  for (const name of readdirSync(join(dir, 'level')).filter((one) => one.endsWith('.ldb'))) {
    const path = join(dir, 'level', name);
    const stored = readFileSync(path);
    const at = stored.indexOf(text, 0, 'latin1');
    if (at < 0) continue;
    const fd = openSync(path, 'r+');
    writeSync(fd, Buffer.of((stored[at + offset] as number) ^ mask), 0, 1, at + offset);
    closeSync(fd);
    count += 1;
  }
  expect(count, text).to.be.above(0);
}

describe('a single node with a flipped bit in the key of a row', () => {
  const ring = useRing({ nodes: 1 });
  const sizes = { inline: 3, rows: 300, chunks: 1100 };

  before(async () => {
    const { client } = ring().node(0);
    await client.set('the-string', '41');
    for (const [form, size] of Object.entries(sizes)) {
      await client.sadd('draft', names(size));
      await client.rename('draft', `set-in-${form}`);
    }
    await moveToTables(ring(), 0);
  });

  it('increments a string from its stored value', async () => {
    damage(ring().node(0), 'the-string', 5, 1);
    expect(await ring().node(0).client.incr('the-string')).to.equal(42);
  });

  for (const [form, size] of Object.entries(sizes)) {
    it(`renames all of a set in ${form}`, async () => {
      const node = ring().node(0);
      damage(node, `set-in-${form}`, 1, 2);
      await node.client.rename(`set-in-${form}`, 'renamed');
      expect(await node.client.smembers('renamed')).to.have.members(names(size));
      expect(await node.info('storage_state')).to.equal('ok');
    });
  }
});

describe('a coordinator with a damaged key in a row', () => {
  const ring = useRing({ nodes: 3 });
  const members = names(300);

  /** Damages the key of a member in the middle of a set, on its coordinator. */
  async function createDamagedSet(tag: string, offset: number, mask: number) {
    const key = `{${tag}}members`;
    const [first] = await ring().node(0).ownersOf(key);
    const index = ring().nodes.findIndex(({ name }) => name === first);
    const [node, other] = [ring().node(index), ring().node((index + 1) % 3)];
    await node.client.sadd(key, members);
    await moveToTables(ring(), index);
    await until('the node coordinates again', async () => {
      const before = await node.info('forwards');
      await node.client.incr(`{${tag}}probe`);
      return (await node.info('forwards')) === before;
    });
    damage(node, `${key}\x02m101`, offset, mask);
    return { index, node, client: other.client };
  }

  it('renames the whole set if one bit is flipped in a prefix that several rows share', async () => {
    const { index, node, client } = await createDamagedSet('a', 3, 0b10);
    await client.rename('{a}members', '{a}renamed');
    await node.kill();
    expect(await client.smembers('{a}renamed')).to.have.members(members);
    await ring().restart(index);
    await ring().waitUntilAllUp();
  });

  it('restores a row from the other owners if two flipped bits hide it', async () => {
    // The last byte of its sequence number follows the name, the type and six more bytes.
    const { node, client } = await createDamagedSet('b', '{b}members.m10100'.length + 7, 0b110);
    const rename = () => client.rename('{b}members', '{b}renamed').then(Boolean, () => false);
    await until('the set is renamed', rename);
    expect(await node.info('storage_state')).to.not.equal('ok');
    await node.kill();
    expect(await client.smembers('{b}renamed')).to.have.members(members);
  });
});
