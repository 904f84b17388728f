/** Mutants for the stages of the write pipeline. */

import type { Mutant } from './mutant-types.ts';

export const pipelineMutants: readonly Mutant[] = [
  {
    name: 'P1',
    why: 'a key is not read from the quorum although its Merkle leaf differs',
    only: 'unfenced-transfers',
    edits: [
      {
        file: 'lib/replication/reads/leaf-checks.ts',
        find: 'return hash64Equals(this, theirs);',
        replace: 'return true;',
      },
    ],
  },
  {
    name: 'P2',
    why: 'a transaction returns a value whose commit has not reached W nodes',
    only: 'unfenced-linear-crowd',
    edits: [
      {
        file: 'lib/replication/quorum/pending-commits.ts',
        find: 'if (awaitedRows === 0) return undefined;',
        replace: 'if (awaitedRows >= 0) return undefined;',
      },
    ],
  },
  {
    name: 'P3',
    why: 'a node executes without a lease on a slot that it does not coordinate',
    only: 'unfenced-linear-healthy',
    edits: [
      {
        file: 'lib/replication/pipeline/lock/locker.ts',
        find: 'coordinator !== ring.self',
        replace: '!ring.isOwner(slot)',
      },
      // Misrouting is otherwise too rare to expose the missing lease.
      {
        file: 'lib/replication/pipeline/route/router.ts',
        find: 'if (coordinator !== undefined) return coordinator;',
        replace: 'if (coordinator !== undefined) return ring.self;',
      },
    ],
  },
  {
    name: 'P4',
    why: 'a request overtakes those that wait for the same slot',
    edits: [
      {
        file: 'lib/replication/pipeline/lock/locker.ts',
        find: 'last.requests.push(request);',
        replace: 'last.requests.unshift(request);',
      },
    ],
  },
  {
    name: 'P5',
    why: 'a lease is released before the commits made under it are sent',
    only: 'unfenced-transfers',
    edits: [
      {
        file: 'lib/replication/replicator/replication.ts',
        find: 'commitMessages.add(owner, request, request.body.length);',
        replace:
          'const { body } = request; const add = () => { request.body = body; commitMessages.add(owner, request, body.length); }; if (this.#write.leaseId === 0) add(); else this.#deps.system.timers.after(5, add);',
      },
    ],
  },
  {
    name: 'P6',
    why: 'an unanswered INCR is forwarded again, so it is applied twice',
    only: 'unfenced-usual',
    spec: 'spec/replication/pipeline/route/router.spec.ts',
    edits: [
      {
        file: 'lib/replication/pipeline/modes/direct-mode.ts',
        find: 'else if (!request.isReadOnly) return false;',
        replace: "else if (request.access !== 'modify') return false;",
      },
    ],
  },
  {
    name: 'executes-while-fenced',
    why: 'a node sends the other owners a write that its own storage rejects',
    spec: 'spec/sim/fenced-storage.spec.ts',
    edits: [
      {
        file: 'lib/replication/pipeline/modes/ring-mode.ts',
        find: 'this.#refuseIfFenced(execution);',
        replace: '',
      },
    ],
  },
  {
    name: 'caches-rejected-write',
    why: "a cached collection keeps a peer's element that the storage has rejected",
    spec: 'spec/storage/replica/collections.spec.ts',
    edits: [
      {
        file: 'lib/storage/replica/collections/element-tracker.ts',
        find: 'else this.collections.invalidate(recordKey);',
        replace: '',
      },
    ],
  },
  {
    name: 'caches-outdated-row',
    why: 'a collection is cached without the pack of a row that awaits its commit',
    spec: 'spec/storage/replica/empty-collections.spec.ts',
    edits: [
      {
        file: 'lib/storage/replica/collections/element-tracker.ts',
        find: 'const collection = this.collections.peek(meta);',
        replace: 'const collection = this.collections.find(meta, row);',
      },
    ],
  },
];
