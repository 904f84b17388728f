/** Rows that become corrupt on a running node, after its startup check has passed. */

import { expect } from 'chai';
import { peerKinds } from '../../lib/cluster/transport/peer-messages.ts';
import { keyFamilies } from '../../lib/storage/engine/keys.ts';
import { maxPackedBytes } from '../../lib/storage/records/packs.ts';
import { repairKinds } from '../support/repair-kinds.ts';
import { corruptRow, lastRowOf, restartNode, runCommands } from './corruption.ts';
import { SimRing } from './sim-ring.ts';

const key = 'victim';
const fields = Array.from({ length: 1500 }, (_, at) => `f${at} ${at}`).join(' ');
const packed = `HSET ${key} a 1 b 2`;
/** Each field has a row, which replaces its packed value. */
const small = [`HSET ${key} a 0 b 0`, packed];
const tooLongToPack = 'x'.repeat(maxPackedBytes + 1);
const setOfRows = (members: string) => [
  `SADD ${key} ${tooLongToPack} ${members}`,
  `SREM ${key} ${tooLongToPack}`,
];
const chunked = [`HSET source ${fields}`, `RENAME source ${key}`];

function rowsIn(rows: ReadonlyMap<string, Buffer>): string[] {
  return [...rows.keys()].filter((name) => name[0] === 'd' && name.includes(key)).sort();
}

/**
 * Creates a ring whose coordinator has the key on disk but not cached. The returned `rows` are the
 * key's row names, with the metadata record first.
 */
async function createUncachedKey(nodes: number, setup: readonly string[], seed = 1) {
  const ring = await new SimRing(seed, { nodes }).bootstrap();
  await runCommands(ring, 0, setup);
  await ring.time.advance(300);
  const explained = JSON.stringify(await ring.run(0, 'DYN.EXPLAIN', key));
  const owner = Number(/n(\d)/.exec(explained)?.[1]) - 1;
  await ring.time.run(ring.stop(owner));
  await ring.startAll();
  await ring.time.advance(5000);
  const { disk } = ring.at(owner);
  const rows = rowsIn(disk.rows);
  const flip = (name: string | undefined): void => {
    expect(disk.flipBit((bytes) => bytes.toString('latin1') === name)).to.not.equal(undefined);
  };
  return { ring, owner, rows, flip };
}

describe('a corrupt row on the coordinator', () => {
  const cases = [
    { setup: small, lines: [`HGETALL ${key}`] },
    { setup: small, lines: [`HGET ${key} a`, `HINCRBY ${key} b 1`] },
    { setup: small, lines: [`HDEL ${key} b`, `HLEN ${key}`] },
    { setup: small, lines: [`DEL ${key}`, `HSET ${key} c 3`] },
    { setup: small, lines: [`SET ${key} text`, `DEL ${key}`] },
    { setup: [packed], lines: [`HINCRBY ${key} b 1`, `HDEL ${key} a`] },
    { setup: [`SET ${key} 41`], lines: [`INCR ${key}`] },
    { setup: [`RPUSH ${key} a b`], lines: [`LPOP ${key}`] },
    { setup: chunked, lines: [`HLEN ${key}`, `HLEN ${key}`] },
  ];

  for (const { setup, lines } of cases) {
    it(`changes no reply and loses no data: ${lines.join(', ')}`, async () => {
      const runScenario = async (row: number | undefined, seed: number) => {
        const { ring, owner, rows, flip } = await createUncachedKey(3, setup, seed);
        if (row !== undefined) flip(rows[row]);
        const replies = await runCommands(ring, owner, lines);
        await ring.time.advance(3000);
        ring.crash(owner, 'process');
        await ring.time.advance(2000);
        const left = await runCommands(ring, (owner + 1) % 3, [
          `HLEN ${key}`,
          `LRANGE ${key} 0 -1`,
        ]);
        return { replies, left, rowCount: rows.length };
      };
      const expected = await runScenario(undefined, 1);
      for (let row = 0; row < expected.rowCount; row += 1) {
        expect(await runScenario(row, row + 1), `row ${row}`).to.deep.equal(expected);
      }
    });
  }

  it('recovers a hash field whose name was corrupted on disk', async () => {
    const { ring, owner, rows } = await createUncachedKey(3, small);
    const { disk } = ring.at(owner);
    const name = rows.at(-1) ?? '';
    disk.revert(Buffer.from(`${name.slice(0, -1)}c`, 'latin1'), disk.rows.get(name));
    disk.revert(Buffer.from(name, 'latin1'), undefined);
    const replies = await runCommands(ring, owner, [`HDEL ${key} a`, `HVALS ${key}`]);
    expect(replies).to.deep.equal([1, ['2']]);
  });

  it('repairs a corrupt row even if a valid copy is cached', async () => {
    const { ring, owner, rows, flip } = await createUncachedKey(3, [...small, `SET {${key}} text`]);
    const field = rows.find((name) => name.includes(`\x06${key}`) && name.endsWith('b')) ?? '';
    await ring.run(owner, 'HSET', key, 'b', 3);
    await ring.time.advance(5000);
    flip(field);
    // Finding one corrupt row triggers a check of all the others.
    flip(rows.find((name) => name.includes(`{${key}}`)));
    expect(await ring.run(owner, 'GET', `{${key}}`)).to.equal('text');
    const isRepaired = async (): Promise<boolean> =>
      Number((await ring.info(owner)).get('read_repairs')) >= 2;
    await ring.until(isRepaired, 120_000, 'both rows are replaced');
    await ring.time.run(ring.stop(owner));
    await ring.startAll();
    await ring.time.advance(5000);
    expect((await ring.info(owner)).get('corrupt_records')).to.equal('0');
  });
});

describe('a write that one owner missed and another holds in a corrupt row', () => {
  const replicationKinds = [peerKinds.replicate, peerKinds.commit];

  /**
   * Corrupts the key's last row and returns the replies to `lines`. `missed`, `bad` and `down` are
   * positions in the key's preference list.
   */
  async function repliesAfterCorruption(
    setup: readonly [before: string, ...missed: string[]],
    { missed, bad, down }: { missed: number; bad: number; down?: number },
    lines: readonly string[],
    damage: 'row' | 'block' = 'row',
  ): Promise<unknown[]> {
    const ring = await new SimRing(1, { nodes: 3 }).bootstrap();
    const names = (await ring.run(0, 'DYN.RING', 'OWNERS', key)) as string[];
    const owner = (rank: number): number => Number(names[rank]?.slice(1)) - 1;
    const stop = async (rank: number): Promise<void> => {
      await ring.time.run(ring.stop(owner(rank)));
      await ring.time.advance(1500);
    };
    await runCommands(ring, 0, setup.slice(0, 1));
    await stop(missed);
    await runCommands(ring, owner(bad), setup.slice(1));
    // An unsettled proposal would be another copy of the write.
    await ring.time.advance(300);
    for (const kind of [...repairKinds, ...replicationKinds]) ring.droppedKinds.add(kind);
    for (const rank of [0, 1, 2]) if (rank !== missed) await stop(rank);
    await ring.startAll();
    await ring.time.advance(15_000);
    if (down !== undefined) await stop(down);
    const { disk } = ring.at(owner(bad));
    const last = rowsIn(disk.rows).at(-1);
    const isLast = (bytes: Buffer): boolean => bytes.toString('latin1') === last;
    if (damage === 'row') disk.flipBit(isLast);
    else if (disk.drop(isLast) > 0) disk.reportDamage?.('a simulated block is damaged');
    // An index would still have the right answer.
    disk.drop((bytes) => bytes[0] === keyFamilies.index);
    for (const kind of replicationKinds) ring.droppedKinds.delete(kind);
    return runCommands(ring, owner(0), lines);
  }

  it('does not treat a replica with a corrupt chunk as complete', async () => {
    const replies = await repliesAfterCorruption(['PING', ...chunked], { missed: 0, bad: 2 }, [
      `HLEN ${key}`,
    ]);
    expect(replies).to.deep.equal([1500]);
  });

  it('does not repair a corrupt row from the stale owner', async () => {
    const setup = [packed, `HSET ${key} b 5`] as const;
    const increment = [`HINCRBY ${key} b 1`];
    expect(await repliesAfterCorruption(setup, { missed: 1, bad: 0 }, increment)).to.deep.equal([
      6,
    ]);
    const [reply] = await repliesAfterCorruption(setup, { missed: 1, bad: 0, down: 2 }, increment);
    expect(reply).to.match(/^-UNAVAILABLE/);
  });

  it('consults all owners as soon as a damaged block may have hidden the row', async () => {
    for (const missed of [1, 2]) {
      for (const creation of [packed, `HSET ${key} a ${tooLongToPack} b 2`]) {
        const setup = [creation, `HSET ${key} c 3 b 5`] as const;
        const lines = [`HLEN ${key}`];
        const replies = await repliesAfterCorruption(setup, { missed, bad: 0 }, lines, 'block');
        expect(replies).to.deep.equal([3]);
      }
    }
  });

  it('refuses reads while the only valid replica is down', async () => {
    const where = { missed: 1, bad: 0, down: 2 };
    const [reply] = await repliesAfterCorruption(['PING', ...chunked], where, [`HLEN ${key}`]);
    expect(reply).to.match(/^-UNAVAILABLE/);
  });
});

describe('a corrupt element of a cached collection whose only valid replica is down', () => {
  /**
   * Sets up a corrupt row on the first owner, while the second lacks `missed` and the third is
   * down.
   */
  async function createCorruptRing(missed: string) {
    const ring = await new SimRing(1, {
      nodes: 3,
      directives: { 'hint-quota-bytes': '0' },
    }).bootstrap();
    const names = (await ring.run(0, 'DYN.RING', 'OWNERS', 'victim')) as string[];
    const [bad = 0, stale = 0, healthy = 0] = names.map((name) => Number(name.slice(1)) - 1);
    const stop = async (node: number): Promise<void> => {
      await ring.time.run(ring.stop(node));
      await ring.time.advance(1500);
    };
    await runCommands(ring, 0, ['HSET victim a 1 b 2']);
    await stop(stale);
    await runCommands(ring, bad, [missed]);
    const replicationKinds = [peerKinds.replicate, peerKinds.commit];
    for (const kind of [...repairKinds, ...replicationKinds]) ring.droppedKinds.add(kind);
    for (const node of [bad, healthy]) await stop(node);
    await ring.startAll();
    await ring.time.advance(15_000);
    await stop(healthy);
    corruptRow(ring, bad, lastRowOf(ring, bad, 'victim'));
    for (const kind of replicationKinds) ring.droppedKinds.delete(kind);
    const heal = async (): Promise<void> => {
      ring.droppedKinds.clear();
      await ring.startAll();
      await ring.time.advance(30_000);
    };
    return { ring, bad, stale, heal };
  }

  for (const [missed, left] of [
    ['HSET victim b 5', '5'],
    ['HDEL victim b', null],
  ] as const) {
    it(`is not repaired from a replica that missed ${missed}`, async () => {
      const { ring, bad, heal } = await createCorruptRing(missed);
      await runCommands(ring, bad, ['PERSIST victim', 'HGETALL victim']);
      await restartNode(ring, bad);
      const [reply] = await runCommands(ring, bad, ['HINCRBY victim b 1']);
      await heal();
      expect(await ring.run(bad, 'HGET', 'victim', 'b')).to.equal(left);
      expect(reply).to.match(/^-UNAVAILABLE/);
    });
  }

  it('does not reappear after SET overwrites its key', async () => {
    const { ring, bad, stale } = await createCorruptRing('PING');
    expect(await runCommands(ring, bad, ['SET victim text'])).to.deep.equal(['+OK']);
    await ring.time.advance(5000);
    const replies = await runCommands(ring, stale, ['GET victim', 'DEL victim', 'HLEN victim']);
    expect(replies).to.deep.equal(['text', 1, 0]);
  });
});

describe('a corrupt element that is read while all owners are up', () => {
  it('is repaired before the reply is sent', async () => {
    for (let seed = 1; seed <= 8; seed += 1) {
      const ring = await new SimRing(seed, { nodes: 3 }).bootstrap();
      await runCommands(ring, 0, ['HSET victim a 1 b 2']);
      const [name] = (await ring.run(0, 'DYN.RING', 'OWNERS', 'victim')) as string[];
      const owner = Number(name?.slice(1)) - 1;
      await restartNode(ring, owner);
      corruptRow(ring, owner, lastRowOf(ring, owner, 'victim'));
      expect(await ring.run(owner, 'HGET', 'victim', 'b'), `seed ${seed}`).to.equal('2');
    }
  });
});

describe('a coordinator that has found a damaged block', () => {
  it('fetches the rows that it hides from the other owners, before a scan has missed them', async () => {
    // From 5,000 elements on, owners that have the same slot hash send no elements.
    const many = Array.from({ length: 5100 }, (_, at) => `f${at} ${at}`).join(' ');
    for (const [setup, size] of [
      [small, 2],
      [[`HSET ${key} ${many}`], 5100],
    ] as const) {
      const { ring, owner, rows } = await createUncachedKey(3, setup);
      const { disk } = ring.at(owner);
      disk.drop((bytes) => bytes.toString('latin1') === rows[1]);
      disk.reportDamage?.('a simulated block is damaged');
      expect(await ring.run(owner, 'HLEN', key)).to.equal(size);
    }
  });
});

describe('a node with damaged storage', () => {
  it('repairs a corrupt key that only a scan has encountered', async () => {
    const { ring, owner, rows, flip } = await createUncachedKey(3, [`SET ${key} text`]);
    flip(rows[0]);
    await ring.run(owner, 'KEYS', '*');
    const isRepaired = async (): Promise<boolean> =>
      (await ring.info(owner)).get('read_repairs') === '1';
    await ring.until(isRepaired, 120_000, 'the row is replaced');
  });

  it('returns an error and reports degraded storage when a collection block is unreadable', async () => {
    const { ring, owner, rows } = await createUncachedKey(3, small);
    ring.at(owner).disk.unreadable = (bytes) => bytes.toString('latin1') === rows[1];
    expect(await ring.run(owner, 'HLEN', key)).to.match(/^-UNAVAILABLE/);
    await ring.time.advance(5000);
    expect((await ring.info(owner)).get('storage_state')).to.equal('degraded');
  });

  it('does not block writes through other nodes while its storage cannot be reopened', async () => {
    const counters = [...'abcdef'];
    const setup = [key, ...counters].map((name) => `SET ${name} 1`);
    const { ring, owner, rows, flip } = await createUncachedKey(3, setup);
    Object.assign(ring.at(owner).disk, { failBatches: 1, failOpens: Number.POSITIVE_INFINITY });
    flip(rows[0]);
    await ring.run(owner, 'GET', key);
    await ring.time.advance(20_000);
    for (const name of counters) expect(await ring.run((owner + 1) % 3, 'INCR', name)).to.equal(2);
  });
});

describe('a single node with a corrupt row', () => {
  for (const overwrite of [[`DEL ${key}`], [`SET ${key} text`, `DEL ${key}`]]) {
    it(`resurrects no elements of a corrupt collection after ${overwrite.join(', ')}`, async () => {
      for (const row of [0, 1, 2]) {
        const { ring, rows, flip } = await createUncachedKey(1, small);
        flip(rows[row]);
        await runCommands(ring, 0, overwrite);
        const lines = [`HLEN ${key}`, `HSET ${key} a 5`, `HSET ${key} b 6`, `HVALS ${key}`];
        expect(await runCommands(ring, 0, lines), `row ${row}`).to.deep.equal([
          0,
          1,
          1,
          ['5', '6'],
        ]);
      }
    });
  }

  for (const line of [
    `RENAME ${key} other`,
    `COPY ${key} other REPLACE`,
    `SUNIONSTORE other ${key}`,
    `SORT ${key} ALPHA STORE other`,
    `SPOP ${key} 5`,
    `SREM ${key} a`,
    `EVAL redis.call('SMEMBERS',KEYS[1]);redis.call('DEL',KEYS[1]) 1 ${key}`,
    `EVAL redis.call('SCARD',KEYS[1]);return(redis.pcall('DEL',KEYS[1])) 1 ${key}`,
    `EVAL redis.call('SCARD',KEYS[1]);return(redis.pcall('SET','other',1)) 1 ${key}`,
    `EVAL return(redis.pcall('SPOP',KEYS[1])) 1 ${key}`,
  ]) {
    it(`refuses to move or empty a collection with a corrupt element: ${line}`, async () => {
      const setup = [...setOfRows('a b'), 'SADD other c'];
      const { ring, rows, flip } = await createUncachedKey(1, setup);
      flip(rows[2]);
      const [refusal] = await runCommands(ring, 0, [line]);
      expect(refusal).to.match(/UNAVAILABLE a collection has corrupt elements/);
      const reads = [`SMEMBERS ${key}`, 'SMEMBERS other'];
      expect(await runCommands(ring, 0, reads)).to.deep.equal([['a'], ['c']]);
    });
  }

  for (const change of [`HDEL ${key} f7`, `HSET ${key} f7 new`])
    it(`does not fall back to the base snapshot for a corrupt element: ${change}`, async () => {
      const ring = await new SimRing(1, { nodes: 1 }).bootstrap();
      await runCommands(ring, 0, [...chunked, change]);
      await ring.time.advance(5000);
      // A clean shutdown would store an index, which makes the row unnecessary.
      ring.crash(0, 'process');
      await ring.startAll();
      await ring.time.advance(5000);
      const rows = rowsIn(ring.at(0).disk.rows);
      corruptRow(
        ring,
        0,
        rows.find((name) => name.endsWith('f7')),
      );
      ring.crash(0, 'process');
      await ring.startAll();
      await ring.time.advance(5000);
      expect(await ring.run(0, 'HKEYS', key))
        .to.have.length(1499)
        .and.not.include('f7');
      expect(await ring.run(0, 'HGET', key, 'f7')).to.not.equal('7');
    });

  for (const change of [`HDEL ${key} b`, `HSET ${key} b new`])
    it(`does not fall back to the packed value for a corrupt element: ${change}`, async () => {
      const { ring, rows, flip } = await createUncachedKey(1, [packed, change]);
      flip(rows[1]);
      expect(await ring.run(0, 'HGET', key, 'b')).to.not.equal('2');
      expect(await ring.run(0, 'HKEYS', key)).to.deep.equal(['a']);
      expect(await ring.run(0, 'HGET', key, 'b')).to.not.equal('2');
    });

  it('keeps a collection whose only element is corrupt', async () => {
    const { ring, rows, flip } = await createUncachedKey(1, setOfRows('a'));
    flip(rows[1]);
    await runCommands(ring, 0, [`SCARD ${key}`, `SCARD ${key}`]);
    await ring.time.advance(5000);
    expect(rowsIn(ring.at(0).disk.rows)).to.deep.equal(rows);
  });

  it('accepts writes again once the readable elements are restored over the key', async () => {
    const { ring, rows, flip } = await createUncachedKey(1, setOfRows('a b'));
    flip(rows[2]);
    const payload = Buffer.from(`${await ring.run(0, 'DUMP', key)}`, 'latin1');
    expect(await ring.run(0, 'RESTORE', key, 0, payload, 'REPLACE')).to.equal('+OK');
    expect(await ring.run(0, 'SADD', key, 'c')).to.equal(1);
    await restartNode(ring, 0);
    expect(await runCommands(ring, 0, [`SADD ${key} b`, `SCARD ${key}`])).to.deep.equal([1, 3]);
  });

  it('restores a corrupt key from a dump with DYN.LOAD REPLACE', async () => {
    for (const row of [0, 1, 2]) {
      const { ring, rows, flip } = await createUncachedKey(1, [
        ...small,
        'SAVE',
        `HINCRBY ${key} a 1`,
      ]);
      flip(rows[row]);
      const replies = await runCommands(ring, 0, ['DYN.LOAD REPLACE', `HVALS ${key}`]);
      expect(replies, `row ${row}`).to.deep.equal([1, ['1', '2']]);
    }
  });

  it('keeps the last dump taken before the corruption across repeated SAVEs', async () => {
    for (const row of [0, 1]) {
      const { ring, rows, flip } = await createUncachedKey(1, [...small, 'SAVE']);
      flip(rows[row]);
      expect(await runCommands(ring, 0, ['SAVE', 'SAVE'])).to.deep.equal(['+OK', '+OK']);
      await runCommands(ring, 0, [
        'CONFIG SET dbfilename dump.rdb.before-damage',
        'DYN.LOAD REPLACE',
      ]);
      expect(await ring.run(0, 'HVALS', key), `row ${row}`).to.deep.equal(['1', '2']);
    }
  });
});

describe('a corrupt row whose only valid replica is down', () => {
  for (const [add, get] of [
    ['INCRBY victim', 'GET victim'],
    ['HINCRBY victim b', 'HGET victim b'],
  ] as const) {
    it(`is not replaced by a stale hint: ${add}`, async () => {
      const ring = await new SimRing(1, { nodes: 3 }).bootstrap();
      const names = (await ring.run(0, 'DYN.RING', 'OWNERS', key)) as string[];
      const [stale = 0, healthy = 0, bad = 0] = names.map((name) => Number(name.slice(1)) - 1);
      const stop = (node: number) => ring.time.run(ring.stop(node));
      const start = async (node: number): Promise<void> => {
        await ring.time.run(ring.start(node));
        await ring.time.advance(15_000);
      };
      await stop(bad);
      await runCommands(ring, stale, [`${add} 1`]);
      await ring.time.advance(3000);
      await stop(stale);
      await start(bad);
      expect(await runCommands(ring, bad, [`${add} 100`])).to.deep.equal([101]);
      for (const node of [healthy, bad]) await stop(node);
      corruptRow(ring, bad, lastRowOf(ring, bad, key));
      for (const node of [bad, stale]) await start(node);
      const [reply] = await runCommands(ring, bad, [`${add} 1`]);
      await start(healthy);
      await ring.time.advance(30_000);
      expect(await runCommands(ring, healthy, [get])).to.deep.equal(['101']);
      expect(reply).to.match(/^-(UNAVAILABLE|CLUSTERDOWN)/);
      expect((await ring.info(stale)).get('hints_pending')).to.equal('0');
    });
  }
});

describe('a row that is corrupt at two of three owners', () => {
  for (const [writes, read, reply] of [
    [[`SET ${key} 1`], `GET ${key}`, '1'],
    [[`SET ${key} 1`], `INCR ${key}`, 2],
    [small, `HGET ${key} b`, '2'],
    [small, `HLEN ${key}`, 2],
    [[packed], `HGET ${key} a`, '1'],
  ] as const) {
    it(`is repaired from whichever owner holds the valid replica: ${read}`, async () => {
      for (const healthy of [0, 1, 2]) {
        const ring = await new SimRing(healthy, { nodes: 3 }).bootstrap();
        await runCommands(ring, 0, writes);
        await ring.time.advance(300);
        for (const node of ring.present.filter((one) => one !== healthy)) {
          await ring.time.run(ring.stop(node));
          corruptRow(ring, node, lastRowOf(ring, node, key));
        }
        await ring.startAll();
        await ring.time.advance(15_000);
        await ring.time.run(ring.stop(healthy));
        await ring.time.advance(1500);
        const replies = await runCommands(ring, (healthy + 1) % 3, [read]);
        expect(replies, `node ${healthy}`).to.deep.equal([reply]);
      }
    });
  }

  it('returns an error instead of nil when the third owner never had the key', async () => {
    const ring = await new SimRing(1, {
      nodes: 3,
      directives: { 'hint-quota-bytes': '0' },
    }).bootstrap();
    await ring.time.run(ring.stop(2));
    await runCommands(ring, 0, [`SET ${key} 1`]);
    // An unsettled proposal would be another copy of the write.
    await ring.time.advance(300);
    for (const node of [0, 1]) {
      await ring.time.run(ring.stop(node));
      corruptRow(ring, node, lastRowOf(ring, node, key));
    }
    await ring.startAll();
    await ring.time.advance(15_000);
    expect(await ring.run(0, 'GET', key)).to.match(/^-(UNAVAILABLE|CLUSTERDOWN)/);
  });

  it('accepts a pending hint once the row is repaired', async () => {
    const ring = await new SimRing(2, { nodes: 3 }).bootstrap();
    await runCommands(ring, 0, [`SET ${key} old`]);
    await ring.time.run(ring.stop(2));
    await runCommands(ring, 0, [`SET ${key} new`]);
    await ring.time.advance(3000);
    await ring.time.run(ring.stop(1));
    for (const node of [1, 2]) corruptRow(ring, node, lastRowOf(ring, node, key));
    await ring.startAll();
    await ring.time.advance(30_000);
    for (const node of ring.present) {
      expect((await ring.info(node)).get('hints_pending')).to.equal('0');
    }
    await ring.time.run(ring.stop(0));
    expect(await runCommands(ring, 1, [`GET ${key}`])).to.deep.equal(['new']);
  });
});

describe('a row that is corrupt at all its owners', () => {
  it('is repaired from the replica on a leaving node', async () => {
    const ring = await new SimRing(1, { nodes: 3 }).bootstrap();
    const owners = async () => `${await ring.run(1, 'DYN.RING', 'OWNERS', key)}`;
    await runCommands(ring, 0, [`SET ${key} 1`]);
    await ring.time.advance(1000);
    for (const node of [1, 2]) await restartNode(ring, node);
    for (const node of [1, 2]) corruptRow(ring, node, lastRowOf(ring, node, key));
    await ring.run(0, 'DYN.RING', 'LEAVE', 'n1');
    await ring.until(
      async () => !(await owners()).includes('n1'),
      60_000,
      'n1 no longer owns the key',
    );
    expect(await ring.run(1, 'GET', key)).to.match(/^-(UNAVAILABLE|CLUSTERDOWN)/);
    await ring.time.advance(60_000);
    expect((await ring.info(0)).get('records')).to.equal('0');
    expect(await ring.run(1, 'GET', key)).to.equal('1');
  });
});
