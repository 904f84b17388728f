/** Mutants for fencing by default, and for the rules that decide when a request goes sloppy. */

import type { Mutant } from './mutant-types.ts';

export const fencingMutants: readonly Mutant[] = [
  {
    name: 'default-unfenced',
    why: 'only strict requests are fenced',
    spec: 'spec/sim/fenced-default.spec.ts',
    edits: [
      {
        file: 'lib/replication/quorum/fencing.ts',
        find: 'ring.fencesByDefault()',
        replace: 'false',
      },
    ],
  },
  {
    name: 'sloppy-despite-majority',
    why: 'an executor that reaches a majority commits a request directly',
    spec: 'spec/sim/fenced-default.spec.ts',
    edits: [
      {
        file: 'lib/replication/pipeline/modes/direct-mode.ts',
        find: 'if (this.canFence(request)) this',
        replace: 'if (false) this',
      },
    ],
  },
  {
    name: 'courtesy-hint-read',
    why: 'a best-effort hint counts toward R',
    spec: 'spec/sim/fenced-default.spec.ts',
    edits: [
      {
        file: 'lib/storage/replica/hint-store.ts',
        find: '({ kind }) => kind === requiredKind',
        replace: "({ kind }) => kind !== 'partial'",
      },
    ],
  },
  {
    name: 'fenced-hint-read',
    why: 'the hint of a fenced write counts toward R',
    spec: 'spec/sim/fenced-default.spec.ts',
    edits: [
      {
        file: 'lib/replication/pipeline/commit/quorum-commit.ts',
        find: 'isFenced || ',
        replace: '',
      },
    ],
  },
  {
    name: 'fenced-key-goes-sloppy',
    why: 'a key with a majority is read unfenced because another key lacks one',
    spec: 'spec/sim/fenced-default.spec.ts',
    edits: [
      {
        file: 'lib/replication/pipeline/requests/ordering.ts',
        find: 'return dependsOnFencedKey(deps, request, recordKeys);',
        replace: 'return false;',
      },
    ],
  },
  {
    name: 'increment-ignores-r',
    why: 'a complete coordinator increments without the R owners that were requested',
    spec: 'spec/sim/fenced-default.spec.ts',
    edits: [
      {
        file: 'lib/replication/pipeline/modes/ordered-mode.ts',
        find: 'r <= majorityOf(ring.n)',
        replace: 'true',
      },
    ],
  },
  {
    name: 'fenced-exec-split',
    why: 'a MULTI that needs a quorum runs command by command',
    spec: 'spec/sim/fenced-default.spec.ts',
    edits: [
      {
        file: 'lib/commands/transactions/cross-shard.ts',
        find: 'usesFencing(call) && ',
        replace: 'false && ',
      },
    ],
  },
  {
    name: 'fenced-rename-split',
    why: 'a fenced RENAME runs in steps',
    spec: 'spec/sim/fenced-default.spec.ts',
    edits: [
      {
        file: 'lib/commands/transactions/cross-shard.ts',
        find: 'if (usesFencing(call))',
        replace: 'if (false)',
      },
    ],
  },
  {
    name: 'string-keeps-cached-elements',
    why: 'cached elements survive a string that replaces another',
    spec: 'spec/storage/replica/hidden-elements.spec.ts',
    edits: [
      {
        file: 'lib/storage/replica/collections/element-tracker.ts',
        find: 'if (hadElements || row !== undefined)',
        replace: 'if (hadElements || hasElements || (row && !isLiveRow(row)))',
      },
    ],
  },
  {
    name: 'retired-retry-awaits-votes',
    why: 'a retry from a retired layout repeats elections that cannot decide it',
    spec: 'spec/sim/fenced-default.spec.ts',
    edits: [
      {
        file: 'lib/replication/pipeline/claim/claimer.ts',
        find: 'if (this.#isFromRetiredLayout(request)) return false;\n    const isAwaited',
        replace: 'const isAwaited',
      },
    ],
  },
  {
    name: 'sloppy-after-doubt',
    why: 'a write that may have been committed runs again as a sloppy write',
    spec: 'spec/sim/fenced-default.spec.ts',
    edits: [
      {
        file: 'lib/replication/pipeline/modes/ordered-mode.ts',
        find: 'request.retries?.uncertainty === undefined',
        replace: 'true',
      },
    ],
  },
  {
    name: 'proposes-to-failed-owners',
    why: 'a write is proposed without confirming that its owners still answer',
    spec: 'spec/sim/fenced-default.spec.ts',
    edits: [
      {
        file: 'lib/replication/pipeline/claim/claimer.ts',
        find: '!this.#mustConfirmFirst(state)',
        replace: 'true',
      },
    ],
  },
  {
    name: 'sloppy-with-silent-fallbacks',
    why: 'a node that is cut off stores a write that no other node can receive',
    spec: 'spec/sim/fenced-default.spec.ts',
    edits: [
      {
        file: 'lib/replication/ordered/failover.ts',
        find: 'this.#needsSilentMember(slot, [...owners, ...fallbacks])',
        replace: 'false',
      },
    ],
  },
  {
    name: 'held-write-goes-sloppy',
    why: 'a write that has waited for silent owners is sent without regard to the fallbacks',
    spec: 'spec/sim/fenced-default.spec.ts',
    edits: [
      {
        file: 'lib/replication/pipeline/route/router.ts',
        find: '!rerouteQueue.canSend(request)',
        replace: 'false',
      },
    ],
  },
  {
    name: 'sloppy-on-return',
    why: 'a node that was cut off writes sloppily before it has reconnected to the owners',
    spec: 'spec/sim/fenced-default.spec.ts',
    edits: [
      {
        file: 'lib/replication/ordered/failover.ts',
        find: 'if (health.isReturning)',
        replace: 'if (false)',
      },
    ],
  },
  {
    name: 'unprobed-fallbacks',
    why: 'a node of a large ring notices late that it is cut off',
    spec: 'spec/cluster/membership/peer-health.spec.ts',
    edits: [
      {
        file: 'lib/cluster/membership/peer-health.ts',
        find: 'hasSilentPeer && !this.hasSilentPeer',
        replace: 'false',
      },
    ],
  },
  {
    name: 'sends-to-silent-owners',
    why: 'a write is forwarded while most of its owners are silent',
    spec: 'spec/sim/fenced-default.spec.ts',
    edits: [
      {
        file: 'lib/replication/ordered/failover.ts',
        find: 'spare >= 0 && silent > spare',
        replace: 'false',
      },
    ],
  },
  {
    name: 'direct-commit-unreported',
    why: "a coordinator stays complete after another node's direct commit",
    spec: 'spec/sim/fenced-default.spec.ts',
    edits: [
      {
        file: 'lib/replication/ordered/consensus.ts',
        find: 'unfencedSlots.length === 0',
        replace: 'true',
      },
    ],
  },
  {
    name: 'lease-hides-direct-commit',
    why: "a lease holder misses its grantor's direct commit",
    spec: 'spec/sim/fenced-default.spec.ts',
    edits: [
      {
        file: 'lib/replication/locks/leases.ts',
        find: '||= hasUnfencedWrites',
        replace: '= false',
      },
    ],
  },
  {
    name: 'silent-holder-keeps-lease',
    why: 'a paused node blocks the keys that it has leased',
    spec: 'spec/sim/fenced-default.spec.ts',
    edits: [
      {
        file: 'lib/replication/locks/lease-grantor.ts',
        find: '!lease.isFenced ||',
        replace: 'true ||',
      },
    ],
  },
  {
    name: 'abandoned-set-executes',
    why: 'a plain SET commits directly after its retry',
    spec: 'spec/sim/fenced-default.spec.ts',
    edits: [
      {
        file: 'lib/replication/ordered/failover.ts',
        find: 'this.#deps.health.maySeemSilent(ageMs)',
        replace: 'false',
      },
    ],
  },
  {
    name: 'set-unfenced-in-failure',
    why: 'a plain SET commits directly while an owner is unreachable',
    spec: 'spec/sim/fenced-default.spec.ts',
    edits: [
      {
        file: 'lib/replication/ordered/failover.ts',
        find: '!health.isSteady(owner, nowMs)',
        replace: 'false',
      },
    ],
  },
  {
    name: 'set-repeats-over-later',
    why: 'a repeated SET overwrites the next one of its pipeline',
    spec: 'spec/sim/fenced-default.spec.ts',
    edits: [
      {
        file: 'lib/replication/pipeline/commit/proposal-draft.ts',
        find: 'request.followsBy > 0',
        replace: 'false',
      },
    ],
  },
  {
    name: 'majority-counts-as-w',
    why: 'a write with W=3 is acknowledged with two copies',
    spec: 'spec/sim/fenced-default.spec.ts',
    edits: [
      {
        file: 'lib/replication/pipeline/commit/ordered-commit.ts',
        find: 'hasAllCopies || rows.length === 0',
        replace: 'true',
      },
    ],
  },
  {
    name: 'recovered-pop-tracked-again',
    why: 'a recovered proposal requeues an element that was delivered',
    spec: 'spec/sim/unacked-pops.slow.spec.ts',
    edits: [
      {
        file: 'lib/replication/replicator/chosen-proposals.ts',
        find: 'andThen(isRecovered ?',
        replace: 'andThen(false ?',
      },
    ],
  },
  {
    name: 'sloppy-read-of-damage',
    why: 'a damaged owner answers a sloppy read',
    spec: 'spec/sim/sloppy-reads.spec.ts',
    edits: [
      {
        file: 'lib/replication/pipeline/requests/sloppy-quorum.ts',
        find: '!damage.isPossible &&',
        replace: '',
      },
    ],
  },
  {
    name: 'sloppy-read-shows-expired',
    why: 'a sloppy read returns the elements of an expired collection',
    spec: 'spec/sim/sloppy-reads.spec.ts',
    edits: [
      {
        file: 'lib/replication/pipeline/execute/sloppy-execution.ts',
        find: 'mayShowRemovedElements(staged)',
        replace: 'false',
      },
    ],
  },
  {
    name: 'sloppy-read-in-script',
    why: 'a read-only script runs without a quorum',
    spec: 'spec/sim/sloppy-reads.spec.ts',
    edits: [
      { file: 'lib/commands/keyspace/sloppy-commands.ts', find: 'entry.isScript ||', replace: '' },
    ],
  },
  {
    name: 'expiry-only-confirmed',
    why: 'a key is reported as expired before a proposal has been chosen under the ballot',
    only: 'late-proposals',
    edits: [
      {
        file: 'lib/replication/ordered/slot-holdings.ts',
        find: 'this.#hasChosen[slot] === 1',
        replace: 'true',
      },
    ],
  },
  {
    name: 'blocked-slot-grants-lock',
    why: 'any write commits directly on a slot that has an open transaction',
    spec: 'spec/sim/fenced-default.spec.ts',
    edits: [
      {
        file: 'lib/replication/pipeline/claim/claimer.ts',
        find: 'isSloppy && needsNoFence(this.#deps, request)',
        replace: 'true',
      },
    ],
  },
  {
    name: 'blocked-slot-refuses-all',
    why: 'a slot that has an open transaction refuses sloppy writes',
    spec: 'spec/sim/fenced-default.spec.ts',
    edits: [
      {
        file: 'lib/replication/pipeline/claim/claimer.ts',
        find: 'isSloppy && needsNoFence(this.#deps, request)',
        replace: 'false',
      },
    ],
  },
  {
    name: 'slow-voter-not-awaited',
    why: 'a retry gives up although an owner that is up has its receipts',
    spec: 'spec/sim/fenced-default.spec.ts',
    edits: [
      {
        file: 'lib/replication/pipeline/claim/claimer.ts',
        find: '!election.votes.has(owner) && !ring.isDown(owner)',
        replace: 'false',
      },
    ],
  },
  {
    name: 'set-fenced-after-pause',
    why: 'a plain SET on an idle link looks abandoned',
    spec: 'spec/sim/fenced-default.spec.ts',
    edits: [
      {
        file: 'lib/replication/pipeline/route/forwarder.ts',
        find: 'if (this.hasPlainSet)',
        replace: 'if (false)',
      },
    ],
  },
  {
    name: 'restarted-majority-suffices',
    why: 'after a power failure, an election misses the only copy of a transaction',
    spec: 'spec/sim/power-failure.spec.ts',
    edits: [
      {
        file: 'lib/replication/ordered/proposer.ts',
        find: 'this.#haveAllRestarted(first)',
        replace: 'false',
      },
    ],
  },
  {
    name: 'idle-slots-not-won',
    why: 'each slot needs an election of its own',
    spec: 'spec/sim/idle-slots.spec.ts',
    edits: [
      {
        file: 'lib/replication/pipeline/claim/idle-slots.ts',
        find: 'this.#demand += 1;',
        replace: '',
      },
    ],
  },
  {
    name: 'idle-slots-taken',
    why: 'an election takes idle slots from their coordinator',
    spec: 'spec/sim/idle-slots.spec.ts',
    edits: [
      {
        file: 'lib/replication/pipeline/claim/idle-slots.ts',
        find: 'this.#coordinates(slot)',
        replace: 'true',
      },
    ],
  },
  {
    name: 'already-silent',
    why: 'a call waits for a member that fell silent just before it was sent',
    spec: 'spec/replication/ordered/failover.spec.ts',
    edits: [
      {
        file: 'lib/replication/ordered/failover.ts',
        find: 'this.coordinatorOf(slot) === member',
        replace: 'true',
      },
    ],
  },
  {
    name: 'rival-forgotten',
    why: 'a returning node loses an election for each of its slots',
    spec: 'spec/sim/returning-node.spec.ts',
    edits: [
      {
        file: 'lib/replication/ordered/proposer.ts',
        find: 'Math.max(this.#highestRival, promised)',
        replace: '0',
      },
    ],
  },
  {
    name: 'hints-not-awaited',
    why: 'a restarted node coordinates while it is busy with hints',
    spec: 'spec/sim/returning-node.spec.ts',
    edits: [
      {
        file: 'lib/server/node/ring-components.ts',
        find: 'membersWithHintBacklog.has(member)',
        replace: 'member < 0',
      },
    ],
  },
  {
    name: 'hasty-return',
    why: 'a node coordinates again while it still lags after a pause',
    spec: 'spec/sim/returning-node.spec.ts',
    edits: [
      {
        file: 'lib/cluster/leadership/fitness.ts',
        find: 'this.#lagFreeAtMs = nowMs + lagFreeMs',
        replace: 'this.#lagFreeAtMs = nowMs',
      },
    ],
  },
  {
    name: 'outage-as-latency',
    why: 'a node that was cut off takes itself for remote and steps down',
    spec: 'spec/cluster/membership/peer-health.spec.ts',
    edits: [
      {
        file: 'lib/cluster/membership/peer-health.ts',
        find: "peer.core.status === 'down' && peer.latencyMs !== undefined",
        replace: 'false',
      },
    ],
  },
  {
    name: 'oversized-reply-as-refusal',
    why: 'a committed write gets ERR because its reply is too large to send',
    spec: 'spec/sim/rejected-retries.spec.ts',
    edits: [
      {
        file: 'lib/replication/pipeline/route/forwarder.ts',
        find: 'isReplyTooLarge && !receiver.isReadOnly',
        replace: 'false',
      },
    ],
  },
  {
    name: 'refused-set-retry',
    why: 'a plain SET is reported as refused although its first attempt was applied',
    spec: 'spec/sim/rejected-retries.spec.ts',
    edits: [
      {
        file: 'lib/replication/pipeline/modes/ordered-mode.ts',
        find: 'isResultError(error) && !mayGoUnfenced(this.#deps, request)',
        replace: 'isResultError(error)',
      },
    ],
  },
  {
    name: 'complete-after-step-down',
    why: 'a coordinator trusts its own data although others have coordinated in its place',
    spec: 'spec/sim/returning-node.spec.ts',
    edits: [
      {
        file: 'lib/replication/ordered/consensus.ts',
        find: 'deps.leadership.changes +',
        replace: '',
      },
    ],
  },
  {
    name: 'rejection-as-result',
    why: 'a rejected retry reports an applied write as refused',
    spec: 'spec/sim/rejected-retries.spec.ts',
    edits: [
      {
        file: 'lib/replication/pipeline/route/forwarder.ts',
        find: 'isResultError(failure)',
        replace: 'false',
      },
    ],
  },
  {
    name: 'logged-before-sent',
    why: 'a crash leaves a direct commit only in the log of its coordinator',
    spec: 'spec/sim/fenced-default.spec.ts',
    edits: [
      {
        file: 'lib/server/node/node.ts',
        find: 'coordination.sendDirectCommits();',
        replace: '',
      },
    ],
  },
  {
    name: 'three-syncs',
    why: 'a write waits for three slow syncs to save one fast round trip',
    spec: 'spec/sim/synced-commit.spec.ts',
    edits: [
      {
        file: 'lib/replication/ordered/proposal-sender.ts',
        find: ' && !this.#deps.isSyncSlow(members)',
        replace: '',
      },
    ],
  },
  {
    name: 'transfer-fails-over',
    why: 'a transfer continues on a node that lacks its state',
    spec: 'spec/commands/dump/piecewise.slow.spec.ts',
    edits: [
      {
        file: 'lib/replication/pipeline/requests/transaction-request.ts',
        find: 'this.options.executor',
        replace: 'undefined',
      },
    ],
  },
];
