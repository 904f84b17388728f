/** Client-side caching. The expected messages are those that Redis 8 and Valkey 9 send. */
import { expect } from 'chai';
import { SimRing } from './sim-ring.ts';

const readsArgument = "return(redis.call('get',ARGV[1]))";
const script = `${readsArgument} 1 {t}declared {t}read`;
const on = 'CLIENT TRACKING ON';

/**
 * The client's commands, and the keys invalidated when another client then writes both test keys.
 */
const cases: { readonly [title: string]: readonly [readonly string[], readonly string[]] } = {
  'tracks the keys that EVAL reads': [[on, `EVAL ${script}`], ['{t}read']],
  'tracks the keys that EVAL_RO reads': [[on, `EVAL_RO ${script}`], ['{t}read']],
  'tracks a script in a transaction': [[on, 'MULTI', `EVAL ${script}`, 'EXEC'], ['{t}read']],
  'tracks pipelined scripts': [
    [on, 'EVAL return 1 {t}declared', `EVAL ${script}`, `EVAL ${script}`],
    ['{t}read'],
  ],
  'applies CACHING YES to one script': [
    [
      `${on} OPTIN`,
      'CLIENT CACHING YES',
      `EVAL ${script}`,
      `EVAL ${readsArgument} 1 {t} {t}declared`,
    ],
    ['{t}read'],
  ],
  'applies CACHING NO to one script': [
    [
      `${on} OPTOUT`,
      'CLIENT CACHING NO',
      `EVAL ${script}`,
      `EVAL ${readsArgument} 1 {t} {t}declared`,
    ],
    ['{t}declared'],
  ],
  'applies CACHING NO to the rest of a transaction': [
    [`${on} OPTOUT`, 'MULTI', 'GET {t}read', 'CLIENT CACHING NO', 'GET {t}declared', 'EXEC'],
    ['{t}read'],
  ],
  'resets CACHING YES after a rejected command': [
    [`${on} OPTIN`, 'CLIENT CACHING YES', 'GET', 'GET {t}read'],
    [],
  ],
  'tracks nothing for an aborted transaction': [
    [on, 'WATCH {t}', 'INCR {t}', 'MULTI', 'GET {t}read', 'EXEC'],
    [],
  ],
  'invalidates once after a switch to BCAST': [
    [on, 'MGET {t}read {t}declared', 'CLIENT TRACKING OFF', `${on} BCAST PREFIX {t}r`],
    ['{t}read'],
  ],
};

async function connect(ring: SimRing, node: number) {
  const client = ring.connect(node);
  const send = async (...lines: readonly string[]) => {
    const replies = await ring.time.run(
      Promise.all(lines.map((line) => client.send(...line.split(' ')))),
    );
    await ring.time.advance(50);
    return replies;
  };
  await send('HELLO 3');
  const invalidated = () =>
    ring
      .at(node)
      .messagesTo(client.session)
      .flatMap((message) => (message as unknown[])[1]);
  return { send, invalidated };
}

for (const nodes of [1, 4]) {
  describe(`client tracking with ${nodes} nodes`, () => {
    let ring: SimRing;

    before(async () => {
      ring = await new SimRing(3, { nodes }).bootstrap();
      // The tracking table is cleared when its last client leaves.
      for (const node of ring.present) await (await connect(ring, node)).send(on);
    });

    for (const [title, [lines, expected]] of Object.entries(cases)) {
      it(title, async () => {
        for (const node of ring.present) {
          const { send, invalidated } = await connect(ring, node);
          await send(...lines);
          expect(invalidated()).to.deep.equal([]);
          await ring.run(0, 'MSET', '{t}read', 1, '{t}declared', 1);
          await ring.time.advance(50);
          expect(invalidated(), `node ${node}`).to.deep.equal(expected);
        }
      });
    }

    it('invalidates keys that a client deletes under DYN.CONTEXT TRACK', async () => {
      const reader = await connect(ring, 0);
      const writer = await connect(ring, 0);
      await writer.send('SET text v', 'HSET hash f v');
      await reader.send(on, 'GET text', 'HGET hash f');
      await writer.send('DYN.CONTEXT TRACK ON', 'MGET hash', 'DEL text', 'DEL hash');
      expect(reader.invalidated()).to.have.members(['text', 'hash']);
    });

    it('sends one invalidation for a key that changes before the script replies', async () => {
      for (const node of ring.present) {
        const { send, invalidated } = await connect(ring, node);
        const increments = "EVAL redis.call('set',ARGV[1],redis.call('strlen',ARGV[1])) 1 {t} {t}n";
        await send(on, increments);
        await send('GET {t}n', increments);
        expect(invalidated(), `node ${node}`).to.deep.equal(['{t}n', '{t}n']);
      }
    });
  });
}

describe('the tracking table', () => {
  let ring: SimRing;

  beforeEach(async () => {
    ring = await new SimRing(3, { nodes: 1 }).bootstrap();
  });

  async function totals(): Promise<number[]> {
    const info = String(await ring.run(0, 'INFO', 'stats'));
    return ['keys', 'items', 'prefixes'].map((name) =>
      Number(new RegExp(`tracking_total_${name}:(\\d+)`).exec(info)?.[1]),
    );
  }

  it('is reported by INFO', async () => {
    await (await connect(ring, 0)).send(on, 'MGET a b c a');
    await (await connect(ring, 0)).send(on, 'GET a');
    await (await connect(ring, 0)).send(`${on} BCAST PREFIX x`);
    const { send } = await connect(ring, 0);
    await send(`${on} BCAST PREFIX x PREFIX y`);
    expect(await totals()).to.deep.equal([3, 4, 2]);
    await send('CLIENT TRACKING OFF', 'SET a 1');
    expect(await totals()).to.deep.equal([2, 2, 1]);
    await send('FLUSHALL');
    expect(await totals()).to.deep.equal([0, 0, 1]);
  });

  it('shrinks when tracking-table-max-keys is lowered', async () => {
    const { send, invalidated } = await connect(ring, 0);
    const keys = Array.from({ length: 10_100 }, (_, at) => `k${at}`);
    await send(`${on} NOLOOP`, `EXISTS ${keys.join(' ')}`, 'CONFIG SET tracking-table-max-keys 2');
    expect(invalidated().length).to.equal(keys.length - 2);
    expect(await totals()).to.deep.equal([2, 2, 0]);
  });

  it('keeps a key that a transaction reads after writing it', async () => {
    const { send, invalidated } = await connect(ring, 0);
    await send(on, 'MULTI', 'SET a 1', 'GET a', 'EXEC');
    expect(invalidated()).to.deep.equal([]);
    await ring.run(0, 'SET', 'a', 2);
    expect(invalidated()).to.deep.equal(['a']);
  });
});
