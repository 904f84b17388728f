/** Small edits to a long string, which is rewritten in full on every write. */

import { expect } from 'chai';
import type { CommandArg } from './sim-connection.ts';
import { SimRing } from './sim-ring.ts';

const length = 300_000;
const count = 100;
const numbers = Array.from({ length: count }, (_, at) => at);

/** Creates a ring that holds a long string, and counts how often the first node rewrites it. */
async function createRing(nodes: number) {
  const ring = await new SimRing(7, { nodes }).bootstrap();
  await ring.run(0, 'SETRANGE', 'long', length - 1, '\0');
  await ring.time.advance(1000);
  const { disk } = ring.at(0);
  const batch = disk.batch.bind(disk);
  const stored = { times: 0 };
  disk.batch = (changes, sync) => {
    stored.times += changes.filter(({ row }) => (row?.length ?? 0) > length).length;
    return batch(changes, sync);
  };
  return { ring, stored };
}

const edits: Readonly<Record<string, (at: number) => readonly CommandArg[]>> = {
  SETBIT: (at) => [8 * at, 1],
  SETRANGE: (at) => [at, '@'],
  APPEND: () => ['@'],
  BITFIELD: (at) => ['INCRBY', 'u8', `#${at}`, 1],
};

for (const nodes of [1, 3, 5]) {
  describe(`edits of a long string in a ring of ${nodes}`, () => {
    for (const [verb, rest] of Object.entries(edits)) {
      it(`batches concurrent ${verb} commands from all clients and nodes into few writes`, async () => {
        const { ring, stored } = await createRing(nodes);
        const replies = numbers.map((at) =>
          ring.connect(at % nodes).send(verb, 'long', ...rest(at)),
        );
        await ring.time.run(Promise.all(replies));
        expect(await ring.run(0, 'BITCOUNT', 'long')).to.equal(count);
        expect(stored.times).to.be.at.most(2 * nodes);
      });
    }

    for (const pauseMs of [0, 200]) {
      it(`keeps edits in pipeline order after a CLIENT PAUSE of ${pauseMs} ms`, async () => {
        const { ring } = await createRing(nodes);
        await ring.run(0, 'CLIENT', 'PAUSE', pauseMs, 'WRITE');
        const connection = ring.connect(0);
        const replies = numbers.map((at) =>
          at % 10 === 9
            ? connection.send('STRLEN', 'long')
            : connection.send('APPEND', 'long', 'x'),
        );
        const expected = numbers.map((at) => length + at + 1 - Math.floor((at + 1) / 10));
        expect(await ring.time.run(Promise.all(replies))).to.deep.equal(expected);
      });
    }

    it('fails an invalid edit without affecting the rest of its batch', async () => {
      const { ring } = await createRing(nodes);
      const connection = ring.connect(nodes - 1);
      const replies = [0, 1, 'x', 1, 2].map((offset) =>
        connection.send('SETBIT', 'long', offset, 1),
      );
      const refused = '-ERR bit offset is not an integer or out of range';
      expect(await ring.time.run(Promise.all(replies))).to.deep.equal([0, 0, refused, 1, 0]);
    });

    it('does not alter values that a transaction read before the edit', async () => {
      const { ring } = await createRing(nodes);
      const connection = ring.connect(0);
      const steps = ['a', 'b'].flatMap((text) => [`SETRANGE long 0 ${text}`, 'GET long']);
      const lines = ['MULTI', ...steps, 'SETRANGE long 0 c', 'EXEC'];
      const replies = lines.map((line) => connection.send(...line.split(' ')));
      const [, first, , second] = (await ring.time.run(Promise.all(replies))).at(-1) as string[];
      expect([first?.[0], second?.[0]]).to.deep.equal(['a', 'b']);
    });
  });
}

describe('many clients rewriting the same long string', () => {
  it('do not make a write to another key wait for all their rewrites', async () => {
    const { ring, stored } = await createRing(1);
    const replies = numbers.map((at) => ring.connect(0).send('EXPIRE', 'long', 1000 + at));
    await ring.run(0, 'SET', 'short', 'x');
    expect(stored.times).to.be.at.most(2);
    expect(await ring.time.run(Promise.all(replies))).to.deep.equal(numbers.map(() => 1));
    expect(await ring.run(0, 'TTL', 'long')).to.be.within(1090, 1099);
  });
});

describe('queued string edits in a ring', () => {
  it('fail within the request timeout when the other owners do not respond', async () => {
    const directives = { 'request-timeout-ms': '500', 'peer-silence-ms': '5000' };
    const ring = await new SimRing(7, { nodes: 3, directives }).bootstrap();
    for (const node of [1, 2]) ring.pause(node);
    const fromMs = ring.time.nowMs;
    // The timeout starts at admission, and an idle node admits 32 requests at once.
    const replies = numbers.slice(0, 32).map(() => ring.connect(0).send('APPEND', 'text', 'x'));
    for (const reply of await ring.time.run(Promise.all(replies))) {
      expect(reply).to.match(/^-UN(AVAILABLE|CERTAIN) /);
    }
    expect(ring.time.nowMs - fromMs).to.be.below(600);
  });
});
