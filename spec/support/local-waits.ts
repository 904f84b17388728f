/** The blocked-client table of a node that has no peers and whose keys never signal a change. */

import type { System } from '../../lib/base/runtime/interfaces.ts';
import { KeyWaits } from '../../lib/replication/blocking/key-waits.ts';
import { WaitQueues } from '../../lib/replication/blocking/wait-queues.ts';
import { KeyLocator } from '../../lib/storage/records/record-key.ts';

export function createLocalWaits(system: System): KeyWaits {
  const deps = {
    system,
    locator: new KeyLocator(Buffer.alloc(16)),
    leadership: { stalledSince: () => false },
    terms: { hasChangedWithin: () => false },
    ring: { self: 0, coordinatorsOf: () => [] },
  };
  return new KeyWaits(
    deps as unknown as ConstructorParameters<typeof KeyWaits>[0],
    new WaitQueues(system),
  );
}
