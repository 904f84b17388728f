/** Atomicity and side effects of MSET, MGET and DEL. */

import { expect } from 'chai';
import { Redis } from 'ioredis';
import { captureKeyEvents } from '../support/key-events.ts';
import { RawClient } from '../support/raw-client.ts';
import { until, useRing } from '../support/ring-process.ts';
import { useServer } from '../support/server-process.ts';

const names = (count: number): string[] => Array.from({ length: count }, (_, at) => `key:${at}`);
const pairs = (keys: readonly string[], value: string): string[] =>
  keys.flatMap((key) => [key, value]);

/** Reads `readKeys` continuously while all keys are set and then deleted. */
async function race(
  writer: Redis,
  reader: Redis,
  keys: string[],
  readKeys: string[],
  rounds: number,
): Promise<void> {
  let isWriting = true;
  const write = async (): Promise<void> => {
    for (let round = 0; round < rounds; round += 1) await writer.mset(pairs(keys, `v${round}`));
    expect(await writer.unlink(keys)).to.equal(keys.length);
  };
  const read = async (): Promise<void> => {
    while (isWriting) expect([...new Set(await reader.mget(readKeys))]).to.have.length(1);
  };
  await Promise.all([
    write().finally(() => {
      isWriting = false;
    }),
    read(),
  ]);
}

describe('multi-key commands on a single node', () => {
  const server = useServer();
  let writer: Redis;
  let reader: Redis;

  before(() => {
    writer = new Redis(server().port, '127.0.0.1');
    reader = writer.duplicate();
  });

  after(() => {
    writer.disconnect();
    reader.disconnect();
  });

  it('are atomic with 200,000 keys', async () => {
    const keys = names(200_000);
    await race(
      writer,
      reader,
      keys,
      keys.filter((_, at) => at % 50 === 0),
      1,
    );
  }).timeout(120_000);

  /** Runs `write` while the client of an MGET is not reading, and returns the MGET's reply. */
  async function overtake(
    keys: readonly string[],
    write: () => Promise<unknown>,
  ): Promise<unknown[]> {
    const slow = await RawClient.connect(server().port);
    try {
      const id = Number(await slow.command('CLIENT', 'ID'));
      slow.socket.pause();
      const reply = slow.command('MGET', ...keys);
      await until('the reply is waiting', async () =>
        /omem=\d{7}/.test(String(await writer.client('LIST', 'ID', id))),
      );
      await write();
      slow.socket.resume();
      return (await reply) as unknown[];
    } finally {
      await slow.close();
    }
  }

  for (const words of [['MSET', 'first', 'new', 'last', 'new'], ['FLUSHALL']] as const) {
    it(`keep the snapshot of a slow reader across ${words[0]}`, async () => {
      await writer.mset('first', 'old', 'last', 'old', 'large', 'v'.repeat(16_000));
      const keys = ['first', ...Array(4000).fill('large'), 'last'];
      const values = await overtake(keys, () => writer.call(words[0], words.slice(1)));
      expect([values[0], values.at(-1)]).to.deep.equal(['old', 'old']);
    });
  }

  it('let writers proceed when the snapshot of a slow reader is too large to copy', async () => {
    const keys = names(1200);
    await writer.mset(pairs(keys, 'v'.repeat(100_000)));
    const values = await overtake(keys, () => writer.del(keys));
    expect([values.length, values.at(-1)]).to.deep.equal([1200, null]);
  }).timeout(60_000);
});

describe('multi-key commands in a ring', () => {
  const ring = useRing({ nodes: 3 });

  before(() => ring().waitUntilStable());

  for (const [count, rounds] of [
    [10, 200],
    [1024, 5],
  ] as const) {
    it(`are atomic with ${count} keys`, async () => {
      await race(ring().node(0).client, ring().node(1).client, names(count), names(count), rounds);
    }).timeout(60_000);
  }

  it('count for WAIT', async () => {
    const { client } = ring().node(2);
    await client.mset(pairs(names(10), 'v'));
    expect(await client.wait(2, 0)).to.equal(2);
  });

  for (const node of [0, 1, 2]) {
    it(`publish each keyspace event once through node ${node}`, async () => {
      const script = 'MSET {t}a 1 {t}b 2\nMGET {t}a {t}c\nDEL {t}a {t}b {t}c';
      const events = (await captureKeyEvents(ring().node(node).port, script, 'EAm')).join();
      expect(events.match(/(?<=__:)\w+/g)).to.deep.equal(['set', 'set', 'keymiss', 'del', 'del']);
    });

    it(`invalidate only other clients' writes with NOLOOP on node ${node}`, async () => {
      const client = await RawClient.connect(ring().node(node).port, { undecoded: true });
      try {
        client.send('HELLO 3\r\nCLIENT TRACKING ON NOLOOP\r\nMGET {t}own {t}other\r\n');
        client.send('MSET {t}own 1 {t}x 1\r\nDEL {t}own {t}x\r\nECHO written\r\n');
        const before = await client.receiveUntil('written');
        await ring().node(0).client.mset('{t}other', '1', 'y', '1');
        expect(`${before}${await client.receiveUntil('{t}other')}`).to.not.include('{t}own');
      } finally {
        await client.close();
      }
    });
  }
});
