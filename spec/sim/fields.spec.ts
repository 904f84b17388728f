/** DYN.GET and DYN.EXPLAIN for a single collection element, on one node and in a ring. */
import { expect } from 'chai';
import type { CommandArg } from './sim-connection.ts';
import { SimRing } from './sim-ring.ts';

const settleMs = 20_000;

interface ExplainReply {
  readonly slot: number;
  readonly owners: readonly { readonly version: string | null; readonly siblings: number }[];
  readonly hints: readonly unknown[];
}

async function explain(ring: SimRing, node: number, ...words: readonly CommandArg[]) {
  return (await ring.run(node, 'DYN.EXPLAIN', ...words)) as ExplainReply;
}

describe('DYN.GET and DYN.EXPLAIN with FIELD, in a ring', () => {
  it('show the siblings from both sides of a partition until the next write replaces them', async () => {
    // With R = W = 1, both sides stay available.
    const ring = await new SimRing(71, { nodes: 3, directives: { quorum: '3 1 1' } }).bootstrap();
    await ring.run(1, 'HSET', 'cart', 'milk', 1, 'bread', 2);
    await ring.time.advance(500);
    const heal = ring.isolateFirstNode();
    await ring.time.advance(3000);
    await ring.run(0, 'HSET', 'cart', 'milk', 3);
    await ring.time.advance(100);
    await ring.run(1, 'HSET', 'cart', 'milk', 4);
    expect(await ring.run(0, 'DYN.GET', 'cart', 'FIELD', 'milk')).to.deep.equal([null, ['3']]);
    expect(await ring.run(1, 'DYN.GET', 'cart', 'FIELD', 'milk')).to.deep.equal([null, ['4']]);
    const partitioned = await explain(ring, 0, 'cart', 'FIELD', 'milk');
    expect(partitioned.owners.filter(({ version }) => version !== null)).to.have.length(1);
    heal();
    const expectSiblings = async (expected: readonly string[]): Promise<void> => {
      const areEqual = async (): Promise<boolean> => {
        const { owners } = await explain(ring, 2, 'cart', 'field', 'milk');
        const versions = new Set(owners.map(({ version }) => version));
        return versions.size === 1 && owners.every((one) => one.siblings === expected.length);
      };
      await ring.until(areEqual, settleMs, 'all owners hold the same version of the element');
      for (const node of [0, 1, 2]) {
        const shown = await ring.run(node, 'DYN.GET', 'cart', 'FIELD', 'milk');
        expect(shown).to.deep.equal([null, expected]);
        expect(await ring.run(node, 'HGET', 'cart', 'milk')).to.equal(expected[0]);
      }
    };
    await expectSiblings(['4', '3']);
    await ring.run(0, 'HSET', 'cart', 'milk', 5);
    await expectSiblings(['5']);
  });

  it('work on a node that does not own the key', async () => {
    const ring = await new SimRing(72, { nodes: 3, quorum: [2, 2, 2] }).bootstrap();
    await ring.run(0, 'HSET', 'cart', 'milk', 1);
    const { slot } = await explain(ring, 0, 'cart');
    for (const node of [0, 1, 2]) {
      const shown = await ring.run(node, 'DYN.GET', 'cart', 'FIELD', 'milk');
      expect(shown).to.deep.equal([null, ['1']]);
      const element = await explain(ring, node, 'cart', 'FIELD', 'milk');
      expect([element.slot, element.owners.length]).to.deep.equal([slot, 2]);
      expect(new Set(element.owners.map(({ version }) => version)).size).to.equal(1);
    }
  });

  it('list the hint stored for an owner that is down', async () => {
    const ring = await new SimRing(73, { nodes: 3 }).bootstrap();
    await ring.run(0, 'HSET', 'cart', 'milk', 1);
    const owners = (await ring.run(0, 'DYN.RING', 'OWNERS', 'cart')) as readonly string[];
    const downNode = Number(String(owners[2]).slice(1)) - 1;
    ring.crash(downNode, 'process');
    await ring.time.advance(3000);
    const node = downNode === 0 ? 1 : 0;
    await ring.run(node, 'HSET', 'cart', 'milk', 2);
    const { hints } = await explain(ring, node, 'cart', 'FIELD', 'milk');
    expect(hints).to.have.length(1);
    expect(hints[0]).to.have.property('1', owners[2]);
  });

  it('serve DYN.EXPLAIN but refuse DYN.GET on an isolated owner', async () => {
    const ring = await new SimRing(75, { nodes: 3 }).bootstrap();
    await ring.run(0, 'HSET', 'cart', 'milk', 1);
    await ring.time.advance(500);
    ring.isolateFirstNode();
    await ring.time.advance(3000);
    const { owners } = await explain(ring, 0, 'cart', 'FIELD', 'milk');
    expect(owners.map(({ siblings }) => siblings).toSorted()).to.deep.equal([0, 0, 1]);
    expect(await ring.run(0, 'DYN.GET', 'cart', 'FIELD', 'milk')).to.match(/^-UNAVAILABLE/);
  });
});

describe('DYN.GET and DYN.EXPLAIN with FIELD, on a single node', () => {
  let ring: SimRing;
  before(async () => {
    ring = await new SimRing(74, { nodes: 1, quorum: [1, 1, 1] }).bootstrap();
  });

  const run = (...words: readonly CommandArg[]): Promise<unknown> => ring.run(0, ...words);

  it('return an element of each collection type, and no values for a missing element', async () => {
    const odd = Buffer.from([0, 255, 13, 10]);
    await run('HSET', 'hash', 'f', 'v', '', 'empty', odd, 'odd', 'local', 'l');
    await run('SADD', 'set', 'a');
    await run('ZADD', 'zset', '1.5', 'a');
    await run('RPUSH', 'list', 'a', 'b');
    await run('XADD', 'stream', '5-1', 'f', 'v');
    const shown: readonly (readonly [key: string, name: CommandArg, values: readonly unknown[]])[] =
      [
        ['hash', 'f', ['v']],
        ['hash', '', ['empty']],
        ['hash', odd, ['odd']],
        ['hash', 'local', ['l']],
        ['hash', 'x', []],
        ['set', 'a', ['a']],
        ['set', 'x', []],
        ['zset', 'a', [{ value: 1.5 }]],
        ['list', -1, ['b']],
        ['list', 2, []],
        ['stream', '5-1', [['f', 'v']]],
        ['stream', '5-2', []],
      ];
    for (const [key, name, values] of shown) {
      const reply = JSON.stringify(await run('dyn.get', key, 'field', name));
      expect(reply, `${key} ${name}`).to.equal(JSON.stringify([null, values]));
      if (key === 'list') continue;
      const { owners } = await explain(ring, 0, key, 'field', name);
      expect(owners.map(({ siblings }) => siblings)).to.deep.equal([values.length]);
    }
  });

  it('show an element stored in a snapshot chunk, and later changes to it', async () => {
    const pairs = Array.from({ length: 2000 }, (_, at) => [`f${at}`, at]).flat();
    await run('HSET', 'many', ...pairs);
    await run('COPY', 'many', 'copy');
    const holding = async (name: string): Promise<unknown> => {
      const [owner] = (await explain(ring, 0, 'copy', 'FIELD', name)).owners;
      return [owner?.version === null, owner?.siblings];
    };
    expect(await run('DYN.GET', 'copy', 'FIELD', 'f7')).to.deep.equal([null, ['7']]);
    expect([await holding('f7'), await holding('x')]).to.deep.equal([
      [false, 1],
      [true, 0],
    ]);
    await run('HSET', 'copy', 'f7', 'new');
    expect(await run('DYN.GET', 'copy', 'FIELD', 'f7')).to.deep.equal([null, ['new']]);
    await run('HDEL', 'copy', 'f7');
    expect(await run('DYN.GET', 'copy', 'FIELD', 'f7')).to.deep.equal([null, []]);
  });

  it('reject missing keys, string keys and invalid element names', async () => {
    await run('SET', 'string', 1);
    await run('RPUSH', 'items', 'a');
    await run('XADD', 'entries', '5-1', 'f', 'v');
    for (const command of ['DYN.GET', 'DYN.EXPLAIN']) {
      expect(await run(command, 'nothing', 'FIELD', 'f')).to.equal('-ERR no such key');
      expect(await run(command, 'string', 'FIELD', 'f')).to.match(/^-WRONGTYPE .* holds a string/);
      expect(await run(command, 'entries', 'FIELD', 'f')).to.match(/^-ERR Invalid stream ID/);
      for (const wrong of [['FIELD'], ['FIELD', 'f', 'g'], ['FELD', 'f']]) {
        expect(await run(command, 'string', ...wrong)).to.equal('-ERR syntax error');
      }
    }
    expect(await run('DYN.GET', 'items', 'FIELD', 'a')).to.match(/^-ERR value is not an integer/);
    expect(await run('DYN.EXPLAIN', 'items', 'FIELD', 0)).to.match(
      /^-ERR list elements have no names/,
    );
  });
});

describe('a hash changed on both sides of a network partition', () => {
  const createPartitionedRing = async (): Promise<{ ring: SimRing; heal: () => void }> => {
    const ring = await new SimRing(73, { nodes: 3, directives: { quorum: '3 1 1' } }).bootstrap();
    await ring.run(1, 'HSET', 'cart', 'milk', 1, 'bread', 2);
    await ring.time.advance(500);
    const heal = ring.isolateFirstNode();
    await ring.time.advance(3000);
    return { ring, heal };
  };
  const shown = async (ring: SimRing, node: number): Promise<string> =>
    JSON.stringify([
      await ring.run(node, 'EXISTS', 'cart'),
      await ring.run(node, 'HLEN', 'cart'),
      await ring.run(node, 'HGET', 'cart', 'beer'),
    ]);
  const until = (ring: SimRing, expected: readonly unknown[]): Promise<void> => {
    const allMatch = async (): Promise<boolean> => {
      const replies = await Promise.all([0, 1, 2].map((node) => shown(ring, node)));
      return replies.every((reply) => reply === JSON.stringify(expected));
    };
    return ring.until(allMatch, settleMs, `all nodes return ${JSON.stringify(expected)}`);
  };

  it('is deleted if the two sides together removed all fields', async () => {
    const { ring, heal } = await createPartitionedRing();
    await ring.run(0, 'HDEL', 'cart', 'milk');
    await ring.run(1, 'HDEL', 'cart', 'bread');
    heal();
    await until(ring, [0, 0, null]);
  });

  for (const deleter of [0, 1]) {
    it(`stays deleted if n${deleter + 1} deleted it while the other side set a TTL`, async () => {
      const { ring, heal } = await createPartitionedRing();
      await ring.run(deleter, 'DEL', 'cart');
      expect(await ring.run(1 - deleter, 'EXPIRE', 'cart', 1000)).to.equal(1);
      // Restart all nodes so that none has the elements cached.
      for (const node of [0, 1, 2]) ring.crash(node, 'process');
      heal();
      await ring.startAll();
      await ring.time.advance(settleMs);
      await until(ring, [0, 0, null]);
    });
  }

  it('keeps only the field that one side added while the other side deleted the key', async () => {
    const { ring, heal } = await createPartitionedRing();
    await ring.run(0, 'DEL', 'cart');
    await ring.run(1, 'HSET', 'cart', 'beer', 6);
    heal();
    await until(ring, [1, 1, '6']);
  });
});
