/** The fuzz target for the usage reports of eviction. */
import {
  decodeUsageReport,
  encodeUsageReport,
  type UsageReport,
} from '../../lib/replication/eviction/usage-messages.ts';
import { generateArray } from './samples.ts';
import { codecTarget, type FuzzTarget } from './target.ts';

export const sampleUsage: UsageReport = {
  pressure: 'behind',
  accesses: [
    { kind: 'read', id: 0xfffffffe, value: 0 },
    { kind: 'frequency', id: 7, value: 200 },
  ],
};

export const usageTargets: readonly FuzzTarget[] = [
  codecTarget<UsageReport>('usage report', {
    values: [sampleUsage, { pressure: 'none', accesses: [] }],
    write: encodeUsageReport,
    read: decodeUsageReport,
    sized: (count) => ({
      pressure: 'full',
      accesses: generateArray(count, (id) => ({ kind: 'write' as const, id, value: 0 })),
    }),
  }),
];
