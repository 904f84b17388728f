import { expect } from 'chai';
import { decodeDump, encodeDump, finishDump } from '../../../lib/redis/rdb/dump.ts';
import { DumpFileReader, DumpFileWriter, type DumpPart } from '../../../lib/redis/rdb/dump-file.ts';
import { RdbWriter } from '../../../lib/redis/rdb/rdb-writer.ts';
import type { RdbCollection } from '../../../lib/redis/rdb/value.ts';
import { SimRing } from '../../sim/sim-ring.ts';

const count = 400;
const texts = Array.from({ length: count }, (_, at) => `${at}`.padEnd(4000, '.'));
const id = (ms: number): string =>
  Buffer.from(ms.toString(16).padStart(16, '0').padEnd(32, '0'), 'hex').toString('latin1');
const pending = [{ id: id(2), consumer: 'c', deliveredAtMs: 5, deliveries: 1 }];

const values: readonly RdbCollection[] = [
  { type: 'list', items: texts },
  { type: 'set', members: texts },
  { type: 'hash', fields: texts.map((text, at) => [`f${at}`, text]) },
  { type: 'sortedSet', members: texts.map((text, at) => [text, at]) },
  {
    type: 'stream',
    entries: texts.map((text, at) => ({
      id: id(at + 1),
      fields: [Buffer.from('f'), Buffer.from(text)],
    })),
    ...{ lastId: id(count + 5), maxDeletedId: id(count + 5), entriesAdded: count + 3 },
    groups: [
      {
        name: 'g',
        lastId: id(2),
        entriesRead: 2,
        pending,
        consumers: [{ name: 'c', seenAtMs: 5 }],
      },
    ],
  },
];

function normalized(value: object): object {
  if ('members' in value) return { ...value, members: (value.members as string[]).toSorted() };
  return 'fields' in value ? { ...value, fields: (value.fields as string[]).toSorted() } : value;
}

/** Passes a value through an RDB file, which the reader splits. */
function piecesOf(value: RdbCollection): readonly Buffer[] {
  const writer = new DumpFileWriter();
  const key = { db: 0, key: Buffer.from('k'), expireAtMs: 0, dump: encodeDump(value) };
  const file = Buffer.concat([writer.header('test', 0), writer.key(key), writer.end()]);
  const reader = new DumpFileReader(1000);
  const parts: DumpPart[] = [];
  for (let at = 0; at < file.length; at += 7001)
    parts.push(...reader.take(file.subarray(at, at + 7001)));
  parts.push(...reader.finish());
  return parts.flatMap((part) => ('piece' in part ? [part.piece] : []));
}

async function restore(ring: SimRing, pieces: readonly Buffer[], ...ending: (string | number)[]) {
  let reply: unknown = '0';
  for (const [at, piece] of pieces.entries()) {
    const options = at < pieces.length - 1 ? [] : ['END', ...ending];
    reply = await ring.run(0, 'DYN.RESTORE', 'k', `${reply}`, piece, ...options);
    if (`${reply}`.startsWith('-')) break;
  }
  return reply;
}

/** Calls `between` after each piece once the value has been pinned. */
async function dump(
  ring: SimRing,
  between: () => Promise<unknown> = async () => {},
  node = 0,
): Promise<object> {
  const writer = new RdbWriter();
  let cursor = '0';
  do {
    const args = ['DYN.DUMP', 'k', cursor].map((word) => Buffer.from(word));
    const reply = await ring.time.run(ring.at(node).begin(ring.session(node), args));
    const [next, piece] = reply as [string, Buffer];
    cursor = `${next}`;
    writer.bytes(piece);
    if (cursor.includes(':')) await between();
  } while (cursor !== '0');
  return normalized(decodeDump(finishDump(writer)));
}

describe('DYN.DUMP and DYN.RESTORE', () => {
  for (const nodes of [1, 4]) {
    it(`transfer a large value of each type in pieces on ${nodes} node(s)`, async () => {
      const ring = await new SimRing(1, { nodes }).bootstrap();
      await ring.run(0, 'SET', 'k', 'a string');
      for (const value of values) {
        const pieces = piecesOf(value);
        expect(pieces.length).to.be.above(3);
        expect(await restore(ring, pieces, 0)).to.match(/^-BUSYKEY/);
        expect(await restore(ring, pieces, 4e12, 'REPLACE')).to.equal('+OK');
        expect(await ring.run(0, 'PEXPIRETIME', 'k')).to.equal(4e12);
        expect(await dump(ring), value.type).to.deep.equal(normalized(value));
      }
    });
  }

  it('dump one instant, even if the key is changed and deleted meanwhile', async () => {
    const ring = await new SimRing(2, { nodes: 1 }).bootstrap();
    const items = Array.from({ length: 2000 }, (_, at) => `${at}`.padEnd(4000, '.'));
    for (let at = 0; at < items.length; at += 100)
      await ring.run(0, 'RPUSH', 'k', ...items.slice(at, at + 100));
    const writes = [
      ['LSET', 'k', 700, 'new'],
      ['RPOP', 'k', 300],
      ['LPUSH', 'k', 'x'],
      ['DEL', 'k'],
      ['SET', 'k', 1],
    ];
    const found = await dump(ring, async () => {
      await ring.run(0, ...(writes.shift() ?? ['PING']));
      await ring.time.advance(2000);
    });
    expect(writes).to.deep.equal([]);
    expect(found).to.deep.equal({ type: 'list', items });
  });

  const layouts = {
    dense: Array.from({ length: 30 }, (_, at) => [at * 100_000, `${at}`.padEnd(100_000, 'x')]),
    sparse: [
      [3_000_001, 'end'],
      [5, 'first'],
      [512 * 1024 - 2, 'across'],
    ],
    'partly filled': Array.from({ length: 900 }, (_, at) => [
      at * at * 9 + at * 1000,
      `${at}`.padEnd((at * 37) % 5000, 'y'),
    ]),
  } as Record<string, [number, string][]>;

  for (const [name, writes] of Object.entries(layouts)) {
    it(`dump one instant of a ${name} string in bounded pieces, which can be retried`, async () => {
      const ring = await new SimRing(2, { nodes: 3 }).bootstrap();
      const bytes = Buffer.alloc(Math.max(...writes.map(([at, text]) => at + text.length)));
      for (const [offset, text] of writes) {
        await ring.run(0, 'SETRANGE', 'k', offset, text);
        bytes.write(text, offset);
      }
      await ring.run(0, 'PEXPIREAT', 'k', 4e12);
      const changes = [
        ['SETRANGE', 'k', 2_000_000, 'new'],
        ['SETRANGE', 'k', bytes.length - 2, 'longer'],
        ['SET', 'k', 'replaced'],
      ];
      const read = async (cursor: string) => {
        const args = ['DYN.DUMP', 'k', cursor].map((word) => Buffer.from(word));
        const reply = await ring.time.run(ring.at(0).begin(ring.session(0), args));
        const [next, piece, expireAtMs] = reply as [string, Buffer, number];
        return { next: `${next}`, piece: Buffer.from(piece), expireAtMs };
      };
      const writer = new RdbWriter();
      let cursor = '0';
      do {
        const { next, piece, expireAtMs } = await read(cursor);
        expect(piece.length).to.be.at.most(512 * 1024);
        expect(expireAtMs).to.equal(4e12);
        writer.bytes(piece);
        if (cursor.includes(':') && next !== '0') {
          await ring.run(0, ...(changes.shift() ?? ['PING']));
          await ring.time.advance(2000);
          expect((await read(cursor)).piece.equals(piece)).to.equal(true);
        }
        cursor = next;
      } while (cursor !== '0');
      expect(changes).to.deep.equal([]);
      expect(finishDump(writer).equals(encodeDump({ type: 'string', bytes }))).to.equal(true);
    });
  }

  for (const when of ['before', 'during']) {
    it(`continue on the same node if the coordinator is briefly silent ${when} the dump`, async () => {
      const ring = await new SimRing(2, { nodes: 3 }).bootstrap();
      const items = Array.from({ length: 2000 }, (_, at) => `${at}`.padEnd(1000, '.'));
      await ring.run(0, 'RPUSH', 'k', ...items);
      await ring.time.advance(2000);
      const [first = '', ...others] = (await ring.run(0, 'DYN.RING', 'OWNERS', 'k')) as string[];
      const silence = () => {
        for (const other of others) {
          ring.network.hold(first, other);
          ring.time.timers().after(400, () => ring.network.release(first, other));
        }
      };
      if (when === 'before') silence();
      const between = async () => {
        await ring.time.advance(2000);
        if (when === 'during') silence();
      };
      const client = Number(others[1]?.slice(1)) - 1;
      expect(await dump(ring, between, client)).to.deep.equal({ type: 'list', items });
    });
  }

  it('refuse invalid input and leave the key as it was', async () => {
    const ring = await new SimRing(3, { nodes: 1 }).bootstrap();
    const set = encodeDump({ type: 'set', members: ['a'] });
    const list = encodeDump({ type: 'list', items: ['a'] });
    await ring.run(0, 'SET', 'k', 'kept');
    expect(await restore(ring, [set, set], 0, 'REPLACE')).to.match(/^-ERR .*duplicate element/);
    expect(await restore(ring, [set, list], 0, 'REPLACE')).to.match(/^-ERR .*differ in type/);
    const cursor = `${await ring.run(0, 'DYN.RESTORE', 'k', 0, set)}`;
    expect(await ring.run(0, 'DYN.RESTORE', 'other', cursor, set)).to.match(
      /^-ERR the cursor has expired/,
    );
    expect(await ring.run(0, 'DYN.DUMP', 'k', cursor)).to.match(/^-ERR the cursor has expired/);
    expect(await ring.run(0, 'DYN.DUMP', 'k', 'x')).to.equal('-ERR invalid cursor');
    await ring.time.advance(61_000);
    expect(await ring.run(0, 'DYN.RESTORE', 'k', cursor, list)).to.match(
      /^-ERR the cursor has expired/,
    );
    expect(await ring.run(0, 'GET', 'k')).to.equal('kept');
  });
});

describe('DYN.RESTORE in a ring', () => {
  it('replaces a key that was changed and has expired since the first piece', async () => {
    const ring = await new SimRing(1, { nodes: 3 }).bootstrap();
    const piece = (member: string) => encodeDump({ type: 'set', members: [member] });
    await ring.run(0, 'SADD', 'k', 'a', 'b');
    const cursor = await ring.run(0, 'DYN.RESTORE', 'k', '0', piece('a'));
    await ring.run(0, 'SREM', 'k', 'a');
    await ring.run(0, 'SADD', 'k', 'c');
    await ring.run(0, 'PEXPIRE', 'k', 20);
    await ring.time.advance(30);
    expect(await ring.run(0, 'DYN.RESTORE', 'k', `${cursor}`, piece('d'), 'END', 0)).to.equal(
      '+OK',
    );
    await ring.time.advance(1000);
    for (const node of ring.present) ring.crash(node, 'process');
    await ring.startAll();
    await ring.time.advance(1500);
    expect(await ring.run(1, 'SMEMBERS', 'k')).to.have.members(['a', 'd']);
  });
});
