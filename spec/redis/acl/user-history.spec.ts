import { readFileSync } from 'node:fs';
import { expect } from 'chai';
import * as fc from 'fast-check';
import { aclCatalogue } from '../../../lib/commands/dispatch/catalogue.ts';
import {
  compactHistory,
  mergeHistories as merge,
  replayHistory,
  rulesOf,
  type UserChange,
  type UserHistory,
  userChangeKinds,
} from '../../../lib/redis/acl/user-history.ts';
import { decodeUserTable, encodeUserTable } from '../../../lib/redis/acl/user-table-codec.ts';
import { root } from '../../support/root.ts';

const context = { catalogue: aclCatalogue, sha256: (text: string) => text, allChannels: false };

const change = (kind: UserChange['kind'], atMs: number, ...rules: string[]): UserChange => ({
  kind,
  atMs,
  nonce: 0,
  allChannels: false,
  rules,
});

describe('the history of a ring-wide user', () => {
  it('merges to the same result in any order', async () => {
    const changes = fc.tuple(
      fc.constantFrom(...userChangeKinds),
      fc.nat(5),
      fc.constantFrom('on', 'off'),
    );
    const history = fc.array(changes).map((rows) =>
      merge(
        [],
        rows.map((row) => change(...row)),
      ),
    );
    await fc.assert(
      fc.property(history, history, history, (a, b, c) => {
        expect(merge(merge(a, b), c)).to.deep.equal(merge(merge(c, b), a));
        expect(merge(a, structuredClone(a))).to.equal(a);
      }),
    );
  });

  it('does not restore a password when another node adopts the configured user later', () => {
    const late = [change('adopt', 2, '>old'), change('edit', 2, '+get')];
    for (const revoked of [
      [change('adopt', 1, '>old'), change('edit', 1, '<old')],
      [change('delete', 1)],
    ]) {
      expect(replayHistory(merge(revoked, late), context)?.passwords).to.deep.equal([]);
    }
  });

  it('compacts only old changes, without altering the user', () => {
    const history = Array.from({ length: 50 }, (_, at) =>
      change('edit', at, `~${at}`, `(+get &${at})`),
    );
    const rules = (changes: UserHistory) =>
      rulesOf(replayHistory(changes, context) ?? expect.fail(), context);
    const compacted = compactHistory(history, 4_000_000, context);
    expect(merge(history, compacted)).to.deep.equal(compacted).and.have.length(17);
    expect(rules(compacted)).to.deep.equal(rules(history));
    expect(compactHistory(history, 1000, context)).to.equal(history);
  });

  it('reads and writes format 1, and rejects other versions', () => {
    const bytes = Buffer.from(readFileSync(`${root}/spec/fixtures/user-table-v1`, 'utf8'), 'hex');
    const table = new Map([
      [
        'app',
        [
          { ...change('delete', 1), nonce: 2 },
          { ...change('edit', 3, 'on'), nonce: 4, allChannels: true },
        ],
      ],
    ]);
    expect(decodeUserTable(bytes)).to.deep.equal(table);
    expect(encodeUserTable(table)).to.deep.equal(bytes);
    expect(() => decodeUserTable(Buffer.from([2, 0]))).to.throw('unknown version 2');
  });
});
