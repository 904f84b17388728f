/** Mutants for the merging and folding of counters. */

import type { Mutant } from './mutant-types.ts';

export const counterMutants: readonly Mutant[] = [
  {
    name: 'lost-increments',
    why: 'concurrent increments overwrite each other',
    only: 'counters',
    edits: [
      {
        file: 'lib/replication/transactions/counter-contexts.ts',
        find: 'isEnabled: () => true',
        replace: 'isEnabled: () => false',
      },
    ],
  },
  {
    name: 'lost-field-increments',
    why: 'HINCRBY is stored as a plain write',
    only: 'counters',
    edits: [{ file: 'lib/commands/hash/hashes.ts', find: ', counterType.integer)', replace: ')' }],
  },
  {
    name: 'lost-score-increments',
    why: 'ZINCRBY is stored as a plain write',
    only: 'counters',
    edits: [
      {
        file: 'lib/commands/sorted-set/zadd.ts',
        find: 'isIncrement ? counterType.score : undefined',
        replace: 'undefined',
      },
    ],
  },
  {
    name: 'larger-total-wins',
    why: 'shares are joined by total instead of time, which undoes decrements',
    only: 'counters',
    edits: [
      {
        file: 'lib/model/counters/counter.ts',
        find: 'b.latest.at > a.latest.at',
        replace: 'b.latest.total > a.latest.total',
      },
    ],
  },
  {
    name: 'reset-drops-shares',
    why: 'a reset forgets what it cancelled, so the old total returns',
    only: 'counters',
    edits: [
      {
        file: 'lib/model/counters/counter.ts',
        find: 'counter.shares.map(cancelShare)',
        replace: '[]',
      },
    ],
  },
  {
    name: 'blind-reset-adds',
    why: 'a value set on a fallback adds to the old total',
    only: 'counters',
    edits: [
      {
        file: 'lib/model/counters/counter.ts',
        find: 'blindResetAt < winner.blindResetAt',
        replace: 'false',
      },
    ],
  },
  {
    name: 'no-outage-marks',
    why: 'a value set on a fallback cancels later increments',
    only: 'counters',
    edits: [
      { file: 'lib/model/counters/counter.ts', find: 'outageMark ?? latest', replace: 'latest' },
    ],
  },
  {
    name: 'no-counter-tombstones',
    why: 'deleting a collection does not cancel its counters',
    only: 'counters',
    edits: [
      {
        file: 'lib/replication/transactions/key-elements.ts',
        find: 'if (this.#isLive()) return result;',
        replace: 'if (!this.#isLive()) return result;',
      },
    ],
  },
  {
    name: 'counter-loses-expiry',
    why: 'an increment on a fallback removes the expiry',
    only: 'unfenced-counters',
    edits: [
      {
        file: 'lib/model/causal/counter-merge.ts',
        find: 'parts.toSorted(latestExpiryChangeFirst)',
        replace: 'parts.toSorted(newestFirst)',
      },
    ],
  },
  {
    name: 'fold-drops-amounts',
    why: 'a fold discards the amounts of the older shares',
    only: 'counters',
    edits: [
      {
        file: 'lib/model/counters/folding.ts',
        find: 'liveAmount(counter.type, live)',
        replace: 'share.latest.total',
      },
    ],
  },
  {
    name: 'never-folds',
    why: 'the shares of retired actors accumulate',
    only: 'counters',
    edits: [
      {
        file: 'lib/replication/antientropy/counter-folder.ts',
        find: 'await foldCounter(recordKey, fold);',
        replace: '',
      },
    ],
  },
];
