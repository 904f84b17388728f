/** Fuzz targets for the rows of inline collections, collection indexes and key lists. */

import { Page, type TreeFormat } from '../../lib/model/collections/pages/page.ts';
import {
  damagedSuffix,
  decodeInlineRow,
  encodeInlineRow,
  type InlineElements,
} from '../../lib/storage/engine/inline/inline-row.ts';
import {
  decodeHeader,
  decodeJournal,
  encodeHeader,
  encodeJournal,
  type IndexHeader,
} from '../../lib/storage/replica/indexes/index-rows.ts';
import {
  decodeKeyListState,
  encodeKeyListState,
} from '../../lib/storage/replica/indexes/key-lists.ts';
import { generateArray } from './samples.ts';
import { codecTarget, type FuzzTarget } from './target.ts';

export const format: TreeFormat = { prefixOf: () => 0, comparesValues: false, omits: () => false };

export const sampleHeader: IndexHeader = {
  ...{ generation: 1, file: 2, nextPage: 3, journalStart: 4, kind: 3, seed: 2 ** 32 - 5 },
  ...{
    flushTimestamp: 6,
    seen: [{ actor: 7, timestamp: 8 }],
    cleared: [{ actor: 9, timestamp: 10 }],
    snapshots: [],
  },
  ...{
    primary: { root: 11, size: 12 },
    byValue: { root: 13, size: 14 },
    textBytes: 15,
    storedBytes: 16,
  },
};

export function sampleInline(count: number): InlineElements {
  return new Map(
    generateArray(count, (at) => [`\x01field${at}`, Buffer.from(`row${at}`)] as const),
  );
}

export function samplePage(count: number, isBranch = false): Page {
  const page = new Page(1, format, isBranch);
  for (let at = 0; at < count; at += 1) {
    page.insert(at, 0, `name${at}`, at % 2 ? { preview: 'p'.repeat(32), length: 500 } : 'value');
    if (isBranch) page.insertChild(at, new Page(at + 2, format, false));
  }
  page.state = 'clean';
  return page;
}

export const indexTargets: readonly FuzzTarget[] = [
  codecTarget('index page', {
    values: [samplePage(3), samplePage(1, true)],
    write: (page) => page.encode(),
    read: (bytes) => Page.decode(1, format, bytes),
    sized: (count) => samplePage(count),
  }),
  codecTarget('inline collection', {
    values: [sampleInline(0), sampleInline(3)],
    write: encodeInlineRow,
    read: (bytes) => {
      const elements = decodeInlineRow(bytes);
      elements.delete(damagedSuffix);
      return elements;
    },
    sized: sampleInline,
    errors: [],
  }),
  codecTarget('index header', { values: [sampleHeader], write: encodeHeader, read: decodeHeader }),
  codecTarget<readonly string[]>('index journal', {
    values: [[], ['\x01field', '\x01\xff']],
    write: encodeJournal,
    read: decodeJournal,
    sized: (count) => generateArray(count, (at) => `\x01${at}`),
  }),
  codecTarget('key list state', {
    values: [{ generation: 5, lists: [[0, 2 ** 46] as const, [255, 0] as const] }],
    write: encodeKeyListState,
    read: decodeKeyListState,
  }),
];
