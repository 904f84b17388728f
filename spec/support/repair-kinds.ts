import { peerKinds } from '../../lib/cluster/transport/peer-messages.ts';

/** The messages of anti-entropy and reaping, which a test drops to keep replicas different. */
export const repairKinds: readonly number[] = (
  [
    'roots',
    'leaves',
    'leafRecords',
    'leafSegment',
    'confirmDead',
    'confirmLeaves',
    'purge',
    'strays',
    'recentStrays',
    'counterShares',
  ] as const
).map((name) => peerKinds[name]);
