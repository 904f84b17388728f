/** Tests the stored ring membership under crashes and corruption. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { CodecError } from '../../../lib/base/byte-reader.ts';
import { type Identity, IdentityError } from '../../../lib/cluster/membership/identity.ts';
import {
  deleteStoredRing,
  loadMembership,
  nextBootEpoch,
  type StoredMembership,
  saveMembers,
  saveNodeId,
  saveRing,
  saveSingleNodeRing,
} from '../../../lib/cluster/membership/ring-rows.ts';
import {
  decodeRingTable,
  encodeRingTable,
  type RingTable,
} from '../../../lib/cluster/membership/ring-table.ts';
import { createInitialLayout } from '../../../lib/model/ring/claim.ts';
import { encodeNodeMetadata } from '../../../lib/storage/engine/node-metadata.ts';
import { identicalCandidates, memberId } from '../../model/ring/arbitraries.ts';
import { VirtualTime } from '../../sim/virtual-time.ts';
import { settings } from './membership-harness.ts';
import { Disk } from './stores.ts';

const nodeId = Buffer.from(memberId(0), 'hex');
const identity: Identity = { ...settings, nodeId, ringKey: Buffer.alloc(32, 7) };

/** Builds a table with `count` members, of which the first `among` are in the layout. */
function tableOf(count: number, version = 1, among = count): RingTable {
  const layout = { ...createInitialLayout(identicalCandidates(among), 16, 3), version };
  const members = identicalCandidates(count)
    .map(({ id }, index) => ({
      id,
      name: `n${index}`,
      host: 'somewhere',
      port: 7000,
      peerPort: 17_000,
      zone: '',
      weight: 1,
    }))
    .sort((a, b) => (a.id < b.id ? -1 : 1));
  return { layouts: [layout], reading: version, pending: [], members };
}

const tables: fc.Arbitrary<RingTable> = fc
  .record({
    among: fc.integer({ min: 1, max: 5 }),
    beside: fc.nat(3),
    version: fc.integer({ min: 1, max: 1e6 }),
    changing: fc.boolean(),
    readsNew: fc.boolean(),
    pending: fc.uniqueArray(fc.nat(15)),
  })
  .map(({ among, beside, version, changing, readsNew, pending }) => {
    const table = tableOf(among + beside, version, among);
    const next = tableOf(among + beside, version + 1, among + beside).layouts;
    const layouts = changing ? [...table.layouts, ...next] : table.layouts;
    const reading = changing && readsNew ? version + 1 : version;
    return { ...table, layouts, reading, pending: pending.sort((a, b) => a - b) };
  });

describe('ring table encoding', () => {
  it('round-trips a ring table', async () => {
    await fc.assert(
      fc.property(tables, (table) => {
        expect(decodeRingTable(encodeRingTable(table))).to.deep.equal(table);
      }),
    );
  });

  it('throws only CodecError for corrupt or truncated input', async () => {
    await fc.assert(
      fc.property(tables, fc.nat(), fc.nat(255), fc.boolean(), (table, at, byte, isCut) => {
        const bytes = encodeRingTable(table);
        bytes[at % bytes.length] = byte;
        const given = isCut ? bytes.subarray(0, at % bytes.length) : bytes;
        try {
          decodeRingTable(given);
        } catch (error) {
          expect(error).to.be.instanceOf(CodecError);
        }
      }),
    );
  });

  it('refuses to encode an inconsistent table', () => {
    const one = tableOf(2);
    const far = tableOf(2, 3).layouts;
    for (const wrong of [
      { ...one, layouts: [] },
      { ...one, layouts: [...one.layouts, ...far] },
      { ...one, reading: 2 },
      { ...one, pending: [16] },
      { ...one, pending: [2, 1] },
      { ...one, members: [...one.members].reverse() },
      { ...one, members: one.members.slice(1) },
    ]) {
      expect(() => encodeRingTable(wrong)).to.throw('cannot encode an invalid ring table');
    }
  });
});

describe('stored ring membership', () => {
  let disk: Disk;

  beforeEach(async () => {
    disk = new Disk(new VirtualTime(3));
    await disk.open();
    await read();
  });

  function read(): Promise<StoredMembership> {
    return disk.time.run(loadMembership(disk.store, disk.system));
  }

  async function save(ring: RingTable): Promise<void> {
    await disk.time.run(saveNodeId(disk.store, nodeId, disk.system));
    await disk.time.run(saveRing(disk.store, { identity, ring }, disk.system));
  }

  async function loadError(): Promise<string> {
    try {
      await read();
    } catch (error) {
      expect(error).to.be.instanceOf(IdentityError);
      return String(error);
    }
    throw new Error('expected loading to fail');
  }

  it('loads no membership from an empty store', async () => {
    expect(await read()).to.deep.equal({
      nodeId: undefined,
      identity: undefined,
      ring: undefined,
      joining: undefined,
    });
  });

  it('loads the newest table after repeated updates and power failures', async () => {
    for (let version = 1; version <= 5; version += 1) {
      await save(tableOf(3, version));
      await disk.restart('power');
      const stored = await read();
      expect(stored).to.deep.include({ nodeId, identity, ring: tableOf(3, version) });
    }
    expect(disk.log).to.deep.equal([]);
  });

  it('loads the last of several tables written in one tick', async () => {
    const written = [1, 2, 3, 4].map((version) => {
      const ring = tableOf(3, version);
      return version % 2 === 0
        ? saveMembers(disk.store, ring, disk.system)
        : saveRing(disk.store, { identity, ring }, disk.system);
    });
    for (const one of written) await disk.time.run(one);
    await disk.restart('process');
    expect((await read()).ring).to.deep.equal(tableOf(3, 4));
  });

  it('falls back to the other table and logs a warning when one is corrupt', async () => {
    for (const [bad, version] of [
      ['ring-1', 1],
      ['ring-0', 2],
    ] as const) {
      disk = new Disk(new VirtualTime(3));
      await disk.open();
      await read();
      await save(tableOf(3, 1));
      await save(tableOf(3, 2));
      disk.crash('process');
      disk.corrupt(bad);
      await disk.open();
      const stored = await read();
      expect(stored.ring).to.deep.equal(tableOf(3, version));
      expect(disk.log.filter((line) => line.includes(bad))).to.have.length(1);
      await save(tableOf(3, 3));
      await disk.restart('process');
      expect(await read()).to.deep.include({ ring: tableOf(3, 3) });
    }
  });

  it('stores two copies of the very first table', async () => {
    for (const bad of ['ring-0', 'ring-1']) {
      disk = new Disk(new VirtualTime(3));
      await disk.open();
      await read();
      await save(tableOf(3, 1));
      disk.crash('process');
      disk.corrupt(bad);
      await disk.open();
      expect((await read()).ring).to.deep.equal(tableOf(3, 1));
    }
  });

  it('fails to load when both tables are corrupt', async () => {
    await save(tableOf(3, 1));
    await save(tableOf(3, 2));
    disk.crash('process');
    disk.corrupt('ring-0');
    disk.corrupt('ring-1');
    await disk.open();
    expect(await loadError()).to.match(/the ring of this node is damaged: restore the data dir/);
  });

  it('fails to load when both tables are missing, except in a single-node ring', async () => {
    const lost = { nodeId: undefined, identity, ring: undefined };
    for (const [members, left] of [
      [1, lost],
      [3, undefined],
      [1, lost],
    ] as const) {
      const ring = tableOf(members);
      await disk.time.run(saveSingleNodeRing(disk.store, { identity, ring }, disk.system));
      await disk.restart('power');
      expect(await read()).to.deep.include({ nodeId, identity, ring });
      disk.crash('process');
      disk.drop('ring-0');
      disk.drop('ring-1');
      await disk.open();
      if (left === undefined)
        expect(await loadError()).to.match(/layout of the ring is missing: restore/);
      else expect(await read()).to.deep.include(left);
    }
  });

  it('fails to load a table with a newer format', async () => {
    await save(tableOf(3, 1));
    const later = encodeNodeMetadata('ring-0', Buffer.alloc(100, 9), disk.system.hashes.crc32);
    await disk.time.run(disk.store.write([later]));
    expect(await loadError()).to.match(
      /stored ring table has format 9, but this version supports only 2/,
    );
  });

  it('loads an identity without a table from the oldest directory format', async () => {
    await save(tableOf(3, 1));
    disk.crash('process');
    for (const name of ['node', 'ring-0', 'ring-1', 'identity-1']) disk.drop(name);
    await disk.open();
    expect(await read()).to.deep.include({ nodeId: undefined, identity, ring: undefined });
  });

  it('recovers the identity when one copy is corrupt', async () => {
    for (const bad of ['identity', 'identity-1']) {
      await save(tableOf(3, 1));
      disk.crash('process');
      disk.corrupt(bad);
      await disk.open();
      expect(await read()).to.deep.include({ identity });
      expect(disk.log.filter((line) => line.includes('copies'))).to.have.length(1);
      disk.log.length = 0;
    }
  });

  it('fails to load when both copies of the identity are corrupt', async () => {
    await save(tableOf(3, 1));
    disk.crash('process');
    disk.corrupt('identity');
    disk.corrupt('identity-1');
    await disk.open();
    expect(await loadError()).to.match(/identity of this node is damaged: restore/);
  });

  it('keeps only the node ID and the join address after the ring is deleted', async () => {
    await save(tableOf(3, 1));
    await save(tableOf(3, 2));
    await disk.time.run(deleteStoredRing(disk.store, 'b:17000', disk.system));
    await disk.restart('power');
    const forgotten = { nodeId, identity: undefined, ring: undefined, joining: 'b:17000' };
    expect(await read()).to.deep.include(forgotten);
    await save(tableOf(3, 9));
    await disk.restart('power');
    const joined = { identity, ring: tableOf(3, 9), joining: undefined };
    expect(await read()).to.deep.include(joined);
  });

  it('refuses to write a table before the existing ones have been read', async () => {
    const unread = new Disk(new VirtualTime(4));
    await unread.open();
    expect(() => saveMembers(unread.store, tableOf(1), unread.system)).to.throw('must be read');
  });

  it('increments the boot epoch on every start', async () => {
    for (let start = 1; start <= 3; start += 1) {
      expect(await disk.time.run(nextBootEpoch(disk.store, disk.system))).to.equal(start);
      await disk.restart('power');
    }
    disk.crash('process');
    disk.corrupt('incarnation');
    await disk.open();
    expect(await disk.time.run(nextBootEpoch(disk.store, disk.system))).to.equal(4);
  });
});
