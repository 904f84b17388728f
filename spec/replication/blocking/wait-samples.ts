/** Sample messages about blocked clients, for the fixture and the fuzz corpus. */

import type { WaitJoin, Wakeup } from '../../../lib/replication/blocking/wait-messages.ts';
import { KeyLocator } from '../../../lib/storage/records/record-key.ts';

const recordKey = new KeyLocator(Buffer.alloc(16)).locate(0, Buffer.from('jobs'));

export const sampleJoins: readonly WaitJoin[] = ['list', undefined].map((queue) => ({
  number: 300,
  recordKey,
  queue,
  clockMs: 123_456,
  lifetimeMs: 30_000,
}));

export const sampleWakeups: readonly Wakeup[] = (
  [
    { kind: 'offer', count: 2 },
    { kind: 'wake', count: 1 },
    { kind: 'end', count: 0, changedAtMs: 124_000 },
  ] as const
).map((step) => ({ number: 300, recordKey, step }));

export const sampleWakeupReplies: readonly (readonly number[])[] = [[], [2000, 7]];
