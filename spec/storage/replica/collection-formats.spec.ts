import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { hashElementName } from '../../../lib/model/collections/pages/ordering.ts';
import { Page } from '../../../lib/model/collections/pages/page.ts';
import { decodeInlineRow } from '../../../lib/storage/engine/inline/inline-row.ts';
import {
  decodeHeader,
  decodeJournal,
  encodeHeader,
} from '../../../lib/storage/replica/indexes/index-rows.ts';
import { decodeKeyListState } from '../../../lib/storage/replica/indexes/key-lists.ts';
import { format, sampleHeader, sampleInline, samplePage } from '../../fuzz/index-targets.ts';
import { root } from '../../support/root.ts';

describe('version 1 of the stored forms of collections', () => {
  const file = readFileSync(join(root, 'spec/fixtures/collection-rows-v1.json'), 'utf8');
  const row = (name: string, at = 0): Buffer => Buffer.from(JSON.parse(file)[name][at], 'hex');

  it('is still read', () => {
    expect(decodeInlineRow(row('inline collection', 1))).to.deep.equal(sampleInline(3));
    expect(Page.decode(1, format, row('index page'))).to.deep.equal(samplePage(3));
    expect(Page.decode(1, format, row('index page', 1))).to.deep.equal(samplePage(1, true));
    expect(decodeHeader(row('index header'))).to.deep.equal(sampleHeader);
    expect(decodeJournal(row('index journal', 1))).to.deep.equal(['\x01field', '\x01\xff']);
    expect(decodeKeyListState(row('key list state')).lists[0]).to.deep.equal([0, 2 ** 46]);
  });

  it('sorts pages by the same hash', () => {
    expect(hashElementName('field\xff', sampleHeader.seed)).to.equal(3538309330);
  });

  it('is told apart from a later version', () => {
    expect(() => decodeHeader(row('index header').fill(3, 0, 1))).to.throw('version 3');
    expect(() => Page.decode(1, format, row('index page').fill(2, 0, 1))).to.throw('version 2');
  });
});

describe('version 2 of the index header', () => {
  it('is written and read as in the fixture', () => {
    const hex = readFileSync(join(root, 'spec/fixtures/index-header-v2'), 'utf8').trim();
    expect(encodeHeader(sampleHeader).toString('hex')).to.equal(hex);
    expect(decodeHeader(Buffer.from(hex, 'hex'))).to.deep.equal(sampleHeader);
  });
});
