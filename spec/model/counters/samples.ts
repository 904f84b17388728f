/** Counters that use every part of the encoding. */

import { plainSibling, type Record } from '../../../lib/model/causal/record.ts';
import { type Amount, counterType } from '../../../lib/model/counters/amounts.ts';
import {
  type Counter,
  emptyCounter,
  type Tally,
  zeroTally,
} from '../../../lib/model/counters/counter.ts';

const tally = (at: number, total: Amount): Tally => ({ at, total });

export const sampleCounters: readonly Counter[] = [
  emptyCounter,
  {
    ...{ type: counterType.float, hasBase: true },
    ...{ baseOrder: 1, expiryOrder: 2, blindResetAt: 3, foldedUpTo: 4 },
    shares: [
      {
        actor: 1,
        since: 5,
        latest: tally(9, -258n),
        floor: tally(6, -1),
        outageMark: tally(7, 2 ** 40),
      },
      { actor: 2, since: 6, latest: tally(8, 5n), floor: tally(8, 5n), outageMark: undefined },
    ],
  },
  {
    ...emptyCounter,
    type: counterType.score,
    shares: [
      { actor: 3, since: 1, latest: tally(2, 0.5), floor: zeroTally, outageMark: zeroTally },
    ],
  },
];

export const sampleCounterRecords: readonly Record[] = sampleCounters.map((counter, expireAtMs) => {
  const dot = { actor: 1, timestamp: 9 };
  return {
    vv: [dot],
    siblings: [{ ...plainSibling(dot, Buffer.from('42'), expireAtMs), order: 1, counter }],
  };
});
