/** Mutants for ordered commit. */

import type { Mutant } from './mutant-types.ts';

export const orderedMutants: readonly Mutant[] = [
  {
    name: 'ordered-accepts-old-ballot',
    why: 'an owner accepts a proposal from a deposed coordinator',
    only: 'consensus',
    edits: [
      {
        file: 'lib/replication/ordered/acceptor.ts',
        find: '!this.core.allows(proposal)',
        replace: 'false',
      },
    ],
  },
  {
    name: 'ordered-promises-twice',
    why: 'two nodes win the same ballot',
    only: 'consensus',
    edits: [
      {
        file: 'lib/replication/ordered/acceptor-core.ts',
        find: '> this.promised(slot)',
        replace: '>= this.promised(slot)',
      },
    ],
  },
  {
    name: 'ordered-forgets-promises',
    why: 'a restarted owner forgets its promises',
    runs: 10_000,
    only: 'consensus',
    edits: [
      {
        file: 'lib/replication/ordered/acceptor-core.ts',
        find: 'this.floor = floor',
        replace: 'this.floor = 0',
      },
    ],
  },
  {
    name: 'ordered-unconfirmed-read',
    why: 'a deposed coordinator serves reads',
    only: 'consensus',
    edits: [
      {
        file: 'lib/replication/ordered/acceptor.ts',
        find: 'this.core.allows(request.claim) ? ok',
        replace: 'true ? ok',
      },
    ],
  },
  {
    name: 'ordered-skips-recovery',
    why: 'an election ignores open proposals',
    only: 'consensus',
    edits: [
      {
        file: 'lib/replication/ordered/election-core.ts',
        find: 'open: [...open.values()]',
        replace: 'open: []',
      },
    ],
  },
  {
    name: 'ordered-revives-superseded',
    why: 'an election recovers a superseded proposal',
    only: 'consensus',
    edits: [
      {
        file: 'lib/replication/ordered/election-core.ts',
        find: '(slot) => highest.get(slot)',
        replace: '() => undefined',
      },
    ],
  },
  {
    name: 'ordered-merges-recovered',
    why: 'a recovered proposal is superseded through a slot of another one',
    spec: 'spec/replication/ordered/recovery.spec.ts',
    edits: [
      {
        file: 'lib/replication/ordered/proposer.ts',
        find: '!this.#deps.canRecoverSeparately()',
        replace: 'true',
      },
    ],
  },
  {
    name: 'ordered-ignores-other-groups',
    why: 'two proposals on one slot are both recovered, because only other groups hold them',
    spec: 'spec/replication/ordered/recovery.spec.ts',
    edits: [
      {
        file: 'lib/replication/ordered/election-core.ts',
        find: 'if (accepted === undefined) continue;',
        replace: 'if (accepted === undefined || !owns(member, slot)) continue;',
      },
    ],
  },
  {
    name: 'write-overtakes-read',
    why: 'a pipelined write starts while an earlier read of its key may still be retried',
    only: 'list-append',
    edits: [
      {
        file: 'lib/commands/session/keys-in-flight.ts',
        find: 'this.#hasReads && isRead !== true',
        replace: 'false',
      },
    ],
  },
  {
    name: 'undeclared-keys-unfenced',
    why: 'a script that declares no key commits without a ballot',
    only: 'list-append',
    edits: [
      {
        file: 'lib/replication/pipeline/modes/direct-mode.ts',
        find: 'shouldOrder(deps, request, request.recordKeys))',
        replace: 'false)',
      },
      {
        file: 'lib/replication/pipeline/modes/direct-mode.ts',
        find: 'if (this.canFence(request)) this',
        replace: 'if (false) this',
      },
    ],
  },
  {
    name: 'request-overtakes-retry',
    why: 'a request executes although the one before it has failed and will be retried',
    spec: 'spec/sim/ordered-commit.spec.ts',
    edits: [
      {
        file: 'lib/replication/pipeline/claim/request-chain.ts',
        find: 'if (followsBy === 0) return',
        replace: 'if (followsBy >= 0) return',
      },
    ],
  },
  {
    name: 'strict-reads-overlap',
    why: 'of two pipelined reads of a string, the later one returns the older value',
    only: 'list-append',
    edits: [
      {
        file: 'lib/commands/session/keys-in-flight.ts',
        find: 'isUnique: isStrict',
        replace: 'isUnique: false',
      },
    ],
  },
  {
    name: 'ordered-timestamps-go-back',
    why: 'ordered writes take their timestamps from the wall clock alone',
    spec: 'spec/sim/ordered-races.spec.ts',
    edits: [
      {
        file: 'lib/replication/pipeline/claim/claimer.ts',
        find: 'this.#onClaimed = onClaimed;',
        replace:
          'this.#onClaimed = (batch) => deps.replica.dotSource.clock.repeatFrom(0, () => onClaimed(batch));',
      },
    ],
  },
  {
    name: 'ordered-always-complete',
    why: 'a coordinator trusts a copy that lacks writes',
    only: 'consensus',
    edits: [
      {
        file: 'lib/replication/ordered/slot-holdings.ts',
        find: 'own?.hasHashes === true && agreeWith(own, at, votes, voters(slot))',
        replace: 'true',
      },
    ],
  },
  {
    name: 'ordered-applies-early',
    why: 'records are stored before a majority has accepted them',
    only: 'consensus',
    edits: [
      {
        file: 'lib/replication/ordered/acceptor.ts',
        find: 'if (!isDecisive) return',
        replace: 'if (false) return',
      },
    ],
  },
  {
    name: 'ordered-writes-back-proposal',
    why: 'a read writes back an uncommitted write of its own batch',
    spec: 'spec/sim/ordered-commit.spec.ts',
    edits: [
      {
        file: 'lib/replication/pipeline/load/loaded-records.ts',
        find: 'isReplicated || this.isUncommitted(recordKey)',
        replace: 'isReplicated',
      },
    ],
  },
  {
    name: 'ordered-disabled',
    why: 'strict mode uses direct commit',
    only: 'fencing',
    edits: [
      {
        file: 'lib/replication/quorum/fencing.ts',
        find: 'return (strict ?? quorum.strict) || ring.fencesByDefault();',
        replace: 'return false;',
      },
    ],
  },
  {
    name: 'ordered-ignores-receipts',
    why: 'a retry runs again although it was committed',
    only: 'failovers',
    edits: [
      {
        file: 'lib/replication/pipeline/claim/claimer.ts',
        find: 'identity && receipts.get(requestIdText(identity))',
        replace: 'undefined',
      },
    ],
  },
  {
    name: 'ordered-runs-old-attempt',
    why: 'a delayed first attempt runs after its retry',
    spec: 'spec/sim/ordered-races.spec.ts',
    edits: [
      {
        file: 'lib/replication/pipeline/claim/claimer.ts',
        find: 'identity.sentAtMs <= this',
        replace: 'false && 0 <= this',
      },
    ],
  },
  {
    name: 'ordered-unordered-expiry',
    why: 'a key is reported as expired while a proposal extends its life',
    only: 'late-proposals',
    edits: [
      {
        file: 'lib/replication/reads/expired-reads.ts',
        find: 'read.fence(at)',
        replace: 'undefined',
      },
    ],
  },
  {
    name: 'ordered-shows-part',
    why: 'a read sees one key of a proposal that a majority has not applied',
    spec: 'spec/sim/ordered-races.spec.ts',
    edits: [
      {
        file: 'lib/replication/ordered/acceptor.ts',
        find: 'proposal.hiddenSlots.length > 0',
        replace: 'false',
      },
    ],
  },
  {
    name: 'ordered-one-layout',
    why: 'during a layout change, only the old owners vote',
    spec: 'spec/sim/ordered-layouts.spec.ts',
    edits: [
      {
        file: 'lib/replication/ordered/voters.ts',
        find: 'this.#intern(ring.ownerSets(slot))',
        replace: 'this.#intern(ring.ownerSets(slot).slice(0, 1))',
      },
    ],
  },
  {
    name: 'busy-peer-marked-down',
    why: 'a peer that has announced long work is marked down',
    only: 'long-work',
    edits: [
      {
        file: 'lib/cluster/membership/peer-health-core.ts',
        find: 'isBusy || received',
        replace: 'received',
      },
    ],
  },
  {
    name: 'rerun-extends-deadline',
    why: 'a transaction that keeps executing again never times out',
    spec: 'spec/sim/repeated-executions.spec.ts',
    edits: [
      {
        file: 'lib/replication/pipeline/requests/write-request.ts',
        find: 'this.#hadTimeToCommit = true;',
        replace: '',
      },
    ],
  },
  {
    name: 'busy-deadlines-kept',
    why: 'requests time out behind announced work',
    only: 'long-work',
    edits: [
      {
        file: 'lib/cluster/transport/busy-periods.ts',
        find: '? nowMs - maxBusyMs : nowMs',
        replace: '? nowMs : nowMs',
      },
    ],
  },
  {
    name: 'busy-forgotten-after-gap',
    why: 'work that briefly overruns its announcement counts as a pause from its start',
    spec: 'spec/cluster/transport/busy-periods.spec.ts',
    edits: [
      {
        file: 'lib/cluster/transport/busy-periods.ts',
        find: 'Math.max(gap.fromMs, fromMs)',
        replace: 'fromMs',
      },
    ],
  },
  {
    name: 'busy-only-after-arrival',
    why: 'the receiver of a large message seems silent until all of it has arrived',
    spec: 'spec/cluster/transport/peer-transport.spec.ts',
    edits: [
      {
        file: 'lib/cluster/transport/peer-link.ts',
        find: 'reader.expectedBytes',
        replace: '0',
      },
    ],
  },
  {
    name: 'busy-taken-for-stall',
    why: 'a node steps down after its own announced work',
    only: 'long-work',
    edits: [
      {
        file: 'lib/cluster/transport/busy-periods.ts',
        find: 'fromMs >= this.#ownUntilMs',
        replace: 'true',
      },
    ],
  },
];
