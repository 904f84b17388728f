/**
 * Faults that show only to clients who compare their answers: each was a reason for which a ring
 * was not as good as one Redis while nothing failed.
 */
import type { Mutant } from './mutants.ts';

export const linearMutants: readonly Mutant[] = [
  {
    name: 'L1',
    why: 'RENAME, COPY and MSETNX take one key after the other: two clients rename one job',
    only: 'linear-healthy',
    edits: [
      {
        file: 'lib/commands/transactions/together.ts',
        find: "if (node === 'several') return apart(call, copiedAll(args));",
        replace: 'if (node !== undefined) return apart(call, copiedAll(args));',
      },
    ],
  },
  {
    name: 'L2',
    why: 'a transaction gives its keys back before it has read them',
    only: 'transfers',
    edits: [
      {
        file: 'lib/replication/transactions/ring-units.ts',
        find: '    const { loan, giveBack } = await this.#take(places, life);\n',
        replace:
          '    const { loan, giveBack } = await this.#take(places, life);\n    loan.giveBack();\n',
      },
    ],
  },
  {
    name: 'L3',
    why: 'any owner coordinates a plain SET: an INCR elsewhere has not seen it and replaces it',
    only: 'linear-healthy',
    edits: [
      {
        file: 'lib/replication/coordinator/common/routes.ts',
        find: 'return ring.coordinatorOf(slot) === ring.self;',
        replace: 'return ring.isOwner(slot);',
      },
    ],
  },
  {
    name: 'L4',
    why: 'a node that has started decides while writes are under way that others decide in its stead',
    only: 'linear-restarts',
    edits: [
      {
        file: 'lib/cluster/leadership/succession.ts',
        find: '      await this.#givingWay.to(from, termIn(body));',
        replace: '      this.#givingWay.enter(from, termIn(body));',
      },
    ],
  },
  {
    name: 'L5',
    why: 'keys expire by the clock of each node: a lock is taken twice',
    only: 'linear-clocks',
    edits: [
      {
        file: 'lib/cluster/membership/ring-clock.ts',
        find: 'if (this.#aheadMs === undefined) return this.own.wallMs();',
        replace: 'if (this.#aheadMs !== -1) return this.own.wallMs();',
      },
    ],
  },
  {
    name: 'L6',
    why: 'an owner that is silent for a moment is passed over: two nodes decide on one key',
    only: 'linear-pauses',
    edits: [
      {
        file: 'lib/cluster/leadership/ring-view.ts',
        find: '? this.#ports.takesWrites() : !this.isDown(member);',
        replace: "? this.#ports.takesWrites() : this.verdict(member) === 'up';",
      },
    ],
  },
  {
    name: 'L7',
    why: 'a read is answered before R nodes hold what it shows: the next one shows an older value',
    only: 'linear-crowd',
    edits: [
      {
        file: 'lib/replication/coordinator/reads/digest-reads.ts',
        find: 'if (isHeld || !look.mustBeHeld) settle();',
        replace: 'if (isHeld || look.mustBeHeld) settle();',
      },
    ],
  },
  {
    name: 'L8',
    why: 'a transaction shows what is still on its way to other nodes',
    only: 'linear-crowd',
    edits: [
      {
        file: 'lib/storage/replica/draft.ts',
        find: 'return !this.#isHeld && !this.isChanged;',
        replace: 'return !this.#isHeld && this.isChanged;',
      },
    ],
  },
];
