/** Streams and consumer groups in a ring, under network partitions and process pauses. */

import { expect } from 'chai';
import { maxWrittenKeys } from '../../lib/commands/session/written-keys.ts';
import type { CommandArg } from './sim-connection.ts';
import { SimRing } from './sim-ring.ts';

const nodes = [0, 1, 2];
const settleMs = 20_000;
/** With R = W = 1, both sides of a partition stay available. */
const directives = { quorum: '3 1 1' };

type Entry = readonly [id: string, fields: readonly string[]];

/** Waits until all nodes return the same entries, and returns them. */
async function convergedEntries(ring: SimRing, key: string): Promise<readonly Entry[]> {
  let shown: readonly Entry[] = [];
  const allAgree = async (): Promise<boolean> => {
    const texts: string[] = [];
    for (const node of nodes) {
      const entries = await ring.run(node, 'XRANGE', key, '-', '+');
      const length = await ring.run(node, 'XLEN', key);
      if (!Array.isArray(entries) || entries.length !== length) return false;
      shown = entries as readonly Entry[];
      texts.push(JSON.stringify(entries));
    }
    return new Set(texts).size === 1;
  };
  await ring.until(allAgree, settleMs, 'all nodes show the same entries');
  return shown;
}

describe('a stream in a simulated ring', () => {
  it('keeps all entries from both sides of a partition, even those added simultaneously', async () => {
    const ring = await new SimRing(51, { nodes: 3, directives }).bootstrap();
    const added = [await ring.run(1, 'XADD', 'stream', '*', 'n', 'first')];
    await ring.time.advance(500);
    const heal = ring.isolateFirstNode();
    await ring.time.advance(3000);
    for (let round = 0; round < 10; round += 1) {
      const both = [0, 1].map((node) => ring.run(node, 'XADD', 'stream', '*', 'n', round));
      added.push(...(await Promise.all(both)));
      if (round % 3 === 0) await ring.time.advance(20);
    }
    heal();
    await ring.time.advance(3000);
    const ids = (await convergedEntries(ring, 'stream')).map(([id]) => id);
    expect(ids).to.have.members(added as string[]);
    expect(new Set(ids).size).to.equal(21);
  });

  /** Returns the kinds of reply to XADDs whose coordinator pauses, with and without a group. */
  async function repliesAcrossPauses(ring: SimRing, tag: string): Promise<readonly string[]> {
    await ring.run(0, 'XGROUP', 'CREATE', `{${tag}}jobs`, 'team', 0, 'MKSTREAM');
    const keys = [`{${tag}}jobs`, `{${tag}}news`];
    for (const key of keys) await ring.run(0, 'XADD', key, '1-0', 'n', 1);
    const [name] = (await ring.run(0, 'DYN.RING', 'OWNERS', tag)) as readonly string[];
    const first = ring.machines.findIndex(({ host }) => host === name);
    const seen = new Set<string>();
    for (const key of keys) {
      for (const afterMs of [5, 15, 25, 35]) {
        await ring.time.advance(5000);
        const reply = ring.begin(first, ring.session(first), 'XADD', key, '*', 'n', 2);
        await ring.time.advance(afterMs);
        if (!reply.pending) continue;
        ring.pause(first);
        await ring.time.advance(1500);
        ring.resume(first);
        const [code = 'id'] = /^-\w+/.exec(String(await ring.time.run(reply))) ?? [];
        if (code !== '-UNAVAILABLE') seen.add(`${key.slice(-4)} ${code}`);
      }
    }
    return [...seen];
  }

  const slowRing = { nodes: 3, network: { delayMs: () => 10 } };

  it('acknowledges an XADD that spans a pause, even if the stream has a consumer group', async () => {
    const ring = await new SimRing(57, slowRing).bootstrap();
    expect(await repliesAcrossPauses(ring, 's')).to.deep.equal(['jobs id', 'news id']);
  });

  it('delivers 1000 entries to one blocked consumer and the rest to the next', async () => {
    const ring = await new SimRing(58, { nodes: 3 }).bootstrap();
    await ring.run(0, 'XGROUP', 'CREATE', 's', 'g', 0, 'MKSTREAM');
    const replies = ring.present.slice(1).map((node) => {
      const read = `XREADGROUP GROUP g c${node} BLOCK 0 STREAMS s >`;
      return ring.begin(node, ring.session(node), ...read.split(' '));
    });
    await ring.time.advance(100);
    const source = "for i = 1, 1200 do redis.call('XADD', 's', '*', 'n', i) end";
    await ring.run(0, 'EVAL', source, 1, 's');
    const delivered = (await ring.time.run(Promise.all(replies))) as [string, Entry[]][][];
    expect(delivered.map(([stream]) => stream?.[1].length)).to.have.members([1000, 200]);
  });

  it('merges pending entries after a partition and drops those acknowledged on either side', async () => {
    const ring = await new SimRing(52, { nodes: 3, directives }).bootstrap();
    for (const id of ['1-0', '2-0', '3-0', '4-0']) await ring.run(1, 'XADD', 's', id, 'n', id);
    expect(await ring.run(1, 'XGROUP', 'CREATE', 's', 'g', 0)).to.equal('+OK');
    await ring.run(1, 'XREADGROUP', 'GROUP', 'g', 'c', 'COUNT', 2, 'STREAMS', 's', '>');
    await ring.time.advance(500);
    const heal = ring.isolateFirstNode();
    await ring.time.advance(3000);
    expect(await ring.run(0, 'XACK', 's', 'g', '1-0')).to.equal(1);
    await ring.run(1, 'XREADGROUP', 'GROUP', 'g', 'd', 'COUNT', 1, 'STREAMS', 's', '>');
    expect(await ring.run(1, 'XACK', 's', 'g', '2-0')).to.equal(1);
    heal();
    await ring.time.advance(3000);
    await convergedEntries(ring, 's');
    const pendingAt = (node: number): Promise<unknown> => ring.run(node, 'XPENDING', 's', 'g');
    const expected = [1, '3-0', '3-0', [['d', '1']]];
    await ring.until(
      async () => {
        const shown = await Promise.all(nodes.map(pendingAt));
        return shown.every((one) => JSON.stringify(one) === JSON.stringify(expected));
      },
      settleMs,
      'all nodes report the same pending entries',
    );
  });

  it('does not count XREAD as a write for WAIT', async () => {
    const ring = await new SimRing(53, { nodes: 3 }).bootstrap();
    const session = ring.session(0);
    const run = (...words: readonly CommandArg[]) =>
      ring.time.run(ring.begin(0, session, ...words));
    const names = Array.from({ length: maxWrittenKeys + 1 }, (_, number) => `stream${number}`);
    expect(await run('XREAD', 'STREAMS', ...names, ...names.map(() => 0))).to.equal('*nil');
    await run('SET', 'key', 'value');
    await ring.time.advance(1000);
    expect(await run('WAIT', 0, 0)).to.equal(2);
  });
});
