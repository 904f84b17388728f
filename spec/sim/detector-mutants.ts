/** Mutants for failure detection with few pings. */

import type { Mutant } from './mutant-types.ts';

export const detectorMutants: readonly Mutant[] = [
  {
    name: 'state-not-pushed',
    why: 'peers learn of a state change only from routine pings',
    spec: 'spec/cluster/membership/peer-health.spec.ts',
    edits: [
      {
        file: 'lib/cluster/membership/peer-health.ts',
        find: '|| peer.stateVersion < stateVersion ||',
        replace: '||',
      },
    ],
  },
  {
    name: 'sender-not-watched',
    why: 'a node does not watch the peers that send it requests',
    spec: 'spec/cluster/membership/peer-health.spec.ts',
    edits: [
      {
        file: 'lib/cluster/transport/peer-transport.ts',
        find: 'if (peer !== undefined) peer.foregroundCount += 1;',
        replace: '',
      },
    ],
  },
  {
    name: 'suspicion-ignored',
    why: 'a node does not check a peer that gossip reports as suspect',
    spec: 'spec/cluster/membership/peer-health.spec.ts',
    edits: [
      {
        file: 'lib/cluster/membership/peer-health.ts',
        find: 'if (peer !== undefined && this.#isRunning) this.#ping(peer);',
        replace: '',
      },
    ],
  },
  {
    name: 'stale-token',
    why: 'a request on an idle link looks as old as the last response',
    spec: 'spec/cluster/transport/peer-transport.spec.ts',
    edits: [
      {
        file: 'lib/cluster/transport/peer-transport.ts',
        find: 'dialler.refreshToken(nowMs);',
        replace: ';',
      },
    ],
  },
  {
    name: 'wait-not-counted',
    why: "a request's age omits its wait in the sender's queue",
    spec: 'spec/cluster/transport/peer-transport.spec.ts',
    edits: [
      {
        file: 'lib/cluster/transport/dialler.ts',
        find: ' - Math.ceil(queued.waitedMs)',
        replace: '',
      },
    ],
  },
];
