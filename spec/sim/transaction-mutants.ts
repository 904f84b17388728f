/** Mutants for transactions and scripts. */

import type { Mutant } from './mutant-types.ts';

export const transactionMutants: readonly Mutant[] = [
  {
    name: 'U1',
    why: 'a transaction is stored in two batches, so a crash can leave half of it',
    only: 'unfenced-transfers',
    edits: [
      {
        file: 'lib/storage/replica/rows/row-store.ts',
        find: 'reject: failed }, changes, counters);',
        replace: 'reject: failed }, changes, counters, true);',
      },
      {
        file: 'lib/storage/engine/store.ts',
        find: '    this.#commit.writeFor(waiter, this.#reads.corrupt.withPreviousRows(changes), counters);',
        replace:
          '    const all = this.#reads.corrupt.withPreviousRows(changes);\n    const half = arguments[3] === true ? all.length >> 1 : 0;\n    const nobody = { resolve() {}, reject() {} };\n    this.#commit.writeFor(nobody, all.slice(0, half), [], half > 0);\n    this.#commit.writeFor(waiter, all.slice(half), counters);',
      },
      {
        file: 'lib/storage/engine/group-commit.ts',
        find: '    else waiter.reject(this.#rejection);',
        replace:
          '    else waiter.reject(this.#rejection);\n    if (arguments[3] === true) {\n      this.#queue.push(new WriteBatch(this.#system.clock.monotonicMs()));\n    }',
      },
    ],
  },
  {
    name: 'U2',
    why: 'a transaction never releases its leases',
    only: 'linear-healthy',
    edits: [
      {
        file: 'lib/replication/pipeline/lock/lease-scheduler.ts',
        find: 'lease?.release();',
        replace: '',
      },
    ],
  },
  {
    name: 'U3',
    why: 'a speculative run of a script is committed, so its effects are applied twice',
    only: 'transfers',
    edits: [
      {
        file: 'lib/replication/pipeline/execute/executor.ts',
        find: 'records.keepSpeculative(txn.view);',
        replace:
          'const changed = txn.view.changed.filter(({ recordKey }) => !txn.view.missing.includes(recordKey));\nrecords.store.write(records.store.stage(changed, false), { resolve() {}, reject() {} });',
      },
    ],
  },
  {
    name: 'U5',
    why: 'a lease is granted while a write is still being stored, and the holder overwrites it',
    only: 'unfenced-transfers',
    spec: 'spec/replication/pipeline/ring-transactions.spec.ts',
    edits: [
      {
        file: 'lib/replication/frontend/transaction-service.ts',
        find: '    await replica.staging.settled(recordKeys);\n',
        replace: '',
      },
    ],
  },
  {
    name: 'U4',
    why: 'lease requests are throttled behind requests that wait for the same transaction',
    only: 'transfers',
    edits: [
      {
        file: 'lib/replication/locks/leases.ts',
        find: 'const call = transport.call(ring.idOf(grantor), kind, body, settings().timeoutMs);',
        replace:
          'const call = this.#deps.throttle.run(0, () =>\n        transport.call(ring.idOf(grantor), kind, body, settings().timeoutMs),\n      );',
      },
      // Otherwise the throttle would notice the deadlock and raise its limit.
      {
        file: 'lib/replication/pipeline/admit/throttle.ts',
        find: 'if (!this.#hasProgressed)',
        replace: 'if (false)',
      },
    ],
  },
  {
    name: 'U6',
    why: 'a stopping node does not wait for its peers to receive its replies',
    only: 'unfenced-transfers',
    edits: [
      {
        file: 'lib/cluster/leadership/leadership.ts',
        find: 'await this.#broadcast(peerKinds.shutdown, shutdownTimeoutMs);',
        replace: '',
      },
    ],
  },
  {
    name: 'U7',
    why: 'an element popped for a client whose node crashed is not requeued',
    only: 'unfenced-queues',
    edits: [
      {
        file: 'lib/replication/pops/unacked-pops.ts',
        find: 'system.timers.after((rank + 1) * staggerMs, () => this.#return(number));',
        replace: '',
      },
    ],
  },
  {
    name: 'U8',
    why: "a key's watermark advances past live elements",
    only: 'queues',
    edits: [
      {
        file: 'lib/storage/replica/collections/watermark.ts',
        find: 'deadUpTo: shouldPurge ? mark : deadUpTo,',
        replace: 'deadUpTo: shouldPurge ? dot.timestamp : deadUpTo,',
      },
    ],
  },
  {
    name: 'pop-acks-not-relayed',
    why: 'an owner behind a broken link requeues delivered elements',
    spec: 'spec/sim/broken-links.spec.ts',
    edits: [
      {
        file: 'lib/replication/pops/pop-ack-sender.ts',
        find: '() => this.#relay(owner, acks)',
        replace: 'noop',
      },
    ],
  },
  {
    name: 'pop-requeued-after-delete',
    why: 'an undelivered element returns to a key that a client has deleted',
    spec: 'spec/sim/unacked-pops.slow.spec.ts',
    edits: [
      {
        file: 'lib/replication/transactions/key-elements.ts',
        find: "keyTimeOf(this.#meta, 'deleted') > poppedAt",
        replace: 'false',
      },
    ],
  },
  {
    name: 'recovered-pop-dated-late',
    why: 'a recovered pop takes the time of its recovery, and is requeued despite a DEL',
    spec: 'spec/sim/unacked-pops.slow.spec.ts',
    edits: [
      {
        file: 'lib/replication/replicator/chosen-proposals.ts',
        find: 'trackReplicated(number, popped, poppedAt)',
        replace: 'trackReplicated(number, popped)',
      },
    ],
  },
  {
    name: 'pop-age-counted-from-request',
    why: 'the reply to a pop is discarded because of the work that preceded the pop',
    spec: 'spec/sim/slow-pops.spec.ts',
    edits: [
      {
        file: 'lib/replication/pops/unacked-pops.ts',
        find: 'requestedAtMs + delayMs',
        replace: 'requestedAtMs',
      },
    ],
  },
  {
    name: 'minority-flushes',
    why: 'any W members can flush',
    spec: 'spec/sim/flushes.spec.ts',
    edits: [
      {
        file: 'lib/replication/replicator/ring-flush.ts',
        find: 'length - maxMissing',
        replace: '0',
      },
    ],
  },
  {
    name: 'flush-returns-early',
    why: 'a flush returns before a member behind a broken link has heard of it',
    spec: 'spec/sim/flushes.spec.ts',
    edits: [
      {
        file: 'lib/replication/replicator/ring-flush.ts',
        find: '  await isPropagated;\n',
        replace: '',
      },
    ],
  },
];
