import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import * as fc from 'fast-check';
import { IdentityError } from '../../../lib/cluster/membership/identity.ts';
import { decodeStoredLedger, encodeLedger } from '../../../lib/cluster/regions/region-codec.ts';
import {
  asRemoved,
  currentRegions,
  mergeTables,
  type Region,
  tableVersion,
} from '../../../lib/cluster/regions/table-core.ts';
import { root } from '../../support/root.ts';

const regionOf = (id: number, name: string, number: number): Region => ({
  ...{ id, name, number, admittedAtMs: 1000 * id, isRemoved: false },
  addresses: [{ host: `${name}.example`, port: 26_379 }],
  addressesAtMs: 5000,
});
const [east, west, north] = [regionOf(0, 'east', 0), regionOf(7, 'west', 1), regionOf(9, 'n', 2)];

describe('the region ledger', () => {
  for (const [version, leadMs] of [
    [1, 0],
    [2, 3_600_000],
  ] as const)
    it(`reads and writes format ${version}`, () => {
      const stored = readFileSync(join(root, `spec/fixtures/regions-v${version}`), 'utf8').trim();
      const ledger = {
        table: [east, west, asRemoved(north)],
        isFilled: true,
        purgedUpToMs: 6000,
        marks: [{ id: 7, deliveredUpToMs: 7000, receivedUpToMs: 8000, contactAtMs: 9000 }],
        leadMs,
      };
      expect(decodeStoredLedger(Buffer.from(stored, 'hex'))).to.deep.equal(ledger);
      expect(encodeLedger(ledger).toString('hex')).to.equal(stored);
    });

  it('names a format that it cannot read', () => {
    expect(() => decodeStoredLedger(Buffer.of(3))).to.throw(IdentityError, 'has format 3');
  });

  it('merges tables in any order without undoing a removal', async () => {
    const tables = fc
      .tuple(...[east, west, north].map((one) => fc.constantFrom([], [one], [asRemoved(one)])))
      .map((entries) => entries.flat());
    const property = fc.property(tables, tables, tables, (x, y, z) => {
      const merged = mergeTables(mergeTables(x, y), z);
      expect(merged).to.deep.equal(mergeTables(z, mergeTables(y, x)));
      expect(tableVersion(merged)).to.be.at.least(tableVersion(x));
      for (const removed of x.filter(({ isRemoved }) => isRemoved))
        expect(merged).to.deep.include(removed);
    });
    await fc.assert(property);
  });

  it('keeps the older of two regions that were admitted under one name or number', () => {
    for (const rival of [regionOf(8, 'west', 2), regionOf(8, 'south', 1)])
      expect(currentRegions(mergeTables([east, rival], [east, west]))).to.deep.equal([east, west]);
  });
});
