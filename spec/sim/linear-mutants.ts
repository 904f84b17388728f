/** Mutants that make a ring non-linearizable even though no node has failed. */

import type { Mutant } from './mutant-types.ts';

export const linearMutants: readonly Mutant[] = [
  {
    name: 'L1',
    why: 'RENAME, COPY and MSETNX are not atomic, so two clients can rename the same key',
    only: 'linear-healthy',
    edits: [
      {
        file: 'lib/commands/transactions/atomic-handler.ts',
        find: 'const keys = keysOf(args);',
        replace:
          'const keys = keysOf(args);\nif (keys.length > 1 && !isForwardable) return crossShard(call, copyArguments(args));',
      },
    ],
  },
  {
    name: 'L2',
    why: 'a transaction releases its leases before reading its keys',
    only: 'unfenced-transfers',
    edits: [
      {
        file: 'lib/replication/pipeline/lock/lease-scheduler.ts',
        find: 'batch.inFlight = cohort;',
        replace: 'batch.inFlight = cohort; batch.lease.release();',
      },
    ],
  },
  {
    name: 'L3',
    why: 'any owner coordinates a plain SET, so a concurrent INCR elsewhere overwrites it',
    only: 'unfenced-linear-healthy',
    edits: [
      {
        file: 'lib/replication/pipeline/route/router.ts',
        find: 'request.skipsLease = coordinator === undefined;',
        replace:
          "request.skipsLease = true;\nif (request.access === 'overwrite' && ring.isOwner(recordKey.slot)) return ring.self;\nrequest.skipsLease = coordinator === undefined;",
      },
    ],
  },
  {
    name: 'L4',
    why: 'a restarted node coordinates while the interim coordinator still has writes in flight',
    only: 'handovers',
    edits: [
      {
        file: 'lib/cluster/leadership/leadership.ts',
        find: '      await this.#yielder.yieldTo(from, decodeTerm(body));',
        replace: '      this.#yielder.recordTerm(from, decodeTerm(body));',
      },
    ],
  },
  {
    name: 'L5',
    why: "keys expire by each node's own clock, so a lock is granted twice",
    only: 'linear-clocks',
    edits: [
      {
        file: 'lib/cluster/membership/ring-clock.ts',
        find: 'if (this.#aheadMs === undefined) return this.local.wallMs();',
        replace: 'if (this.#aheadMs !== -1) return this.local.wallMs();',
      },
    ],
  },
  {
    name: 'L6',
    why: 'a briefly unresponsive owner is skipped, so two nodes coordinate the same key',
    only: 'handovers',
    edits: [
      {
        file: 'lib/cluster/leadership/ring-view.ts',
        find: '? this.#deps.acceptsWrites() : !this.isDown(member);',
        replace: "? this.#deps.acceptsWrites() : this.status(member) === 'up';",
      },
    ],
  },
  {
    name: 'L7',
    why: 'a read returns a value before R nodes hold it, so a later read returns an older one',
    only: 'unfenced-linear-crowd',
    spec: 'spec/replication/reads/digest-reads.spec.ts',
    edits: [
      {
        file: 'lib/replication/reads/digest-reads.ts',
        find: 'if (isReplicated || !mapper.needsWriteBack) settle();',
        replace: 'if (isReplicated || mapper.needsWriteBack) settle();',
      },
    ],
  },
];
