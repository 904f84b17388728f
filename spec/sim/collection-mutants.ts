/** Faults of hashes, sets, sorted sets, lists and streams: each leaves out one of their rules. */
import type { Mutant } from './mutants.ts';

export const collectionMutants: readonly Mutant[] = [
  {
    name: 'C1',
    why: 'removing an element says nothing of what it has seen: older copies bring it back',
    only: 'carts',
    edits: [
      {
        file: 'lib/replication/transactions/key-elements.ts',
        find: '{ vv: including(draft.vv, dot), siblings: [] }',
        replace: '{ vv: [], siblings: [] }',
      },
    ],
  },
  {
    name: 'C2',
    why: 'a delete covers the key alone: its elements come back with the next one',
    only: 'carts',
    edits: [
      {
        file: 'lib/replication/coordinator/common/update-core.ts',
        find: 'return elements.length === 0 ? vv : join(vv, elements);',
        replace: 'return vv;',
      },
    ],
  },
  {
    name: 'C3',
    why: 'the first owner decides on the elements that it has, whatever others have taken',
    only: 'linear',
    edits: [
      {
        file: 'lib/replication/coordinator/reads/element-reads.ts',
        find: 'if (needed <= 0) return true;',
        replace: 'if (needed >= 0) return true;',
      },
    ],
  },
  {
    name: 'C4',
    why: 'a delete hides elements that it has not seen',
    only: 'carts',
    edits: [
      {
        file: 'lib/server/node/command-ports.ts',
        find: 'const unit = (one: Unit): void => one.revive(db, key);',
        replace: 'const unit = (_one: Unit): void => undefined;',
      },
    ],
  },
  {
    name: 'C5',
    why: 'a key is written under the actor of its elements: a new time to live deletes them',
    only: 'carts',
    edits: [
      {
        file: 'lib/storage/replica/row-changes.ts',
        find: 'this.#issuers = { actors, clock };',
        replace: 'this.#issuers = { actors: new ElementActors(actors), clock };',
      },
    ],
  },
  {
    name: 'C6',
    why: 'the next life of an expired key does not cover the elements of the last',
    only: 'sessions',
    edits: [
      {
        file: 'lib/replication/transactions/key-elements.ts',
        find: 'this.#isOver() ? join(known, elements) : known;',
        replace: 'known;',
      },
    ],
  },
  {
    name: 'C7',
    why: 'an expired key hides what is written after its end',
    only: 'sessions',
    edits: [
      {
        file: 'lib/replication/transactions/key-elements.ts',
        find: '    const dot = this.#head.issue(vv);\n',
        replace:
          '    const dot = this.#head.issue(vv);\n' +
          '    expireAtMs ||= this.#head.record.siblings[0]?.expireAtMs ?? 0;\n',
      },
    ],
  },
  {
    name: 'C8',
    why: 'a deleted key counts as empty, whatever rows of elements its owners have',
    only: 'carts',
    edits: [
      {
        file: 'lib/storage/replica/dead-elements.ts',
        find: "if (head.isElement || !this.#replica.rows.mayHoldElements(head)) return 'empty';",
        replace: "if (head !== undefined) return 'empty';",
      },
    ],
  },
  {
    name: 'C9',
    why: 'an element that is missing counts as removed if a later one of its actor was seen',
    only: 'carts',
    edits: [
      {
        file: 'lib/storage/replica/collections/collection.ts',
        find: '    const value = row && this.#valueIn(row);\n',
        replace:
          '    const isOld = row && versionVectorIn(row).every((dot) => covered(this.seen, dot));\n' +
          '    if (isOld && !this.of(kind).has(name)) return;\n' +
          '    const value = row && this.#valueIn(row);\n',
      },
    ],
  },
  {
    name: 'C10',
    why: 'the actor of elements outlives a crash: a delete covers what its node has forgotten',
    only: 'amnesia',
    edits: [
      {
        file: 'lib/storage/records/actor-rule.ts',
        find: '    return { actor: this.#actors.epoch, mine: noActors };',
        replace: '    return { actor: 7, mine: noActors };',
      },
    ],
  },
  {
    name: 'C11',
    why: 'a node goes on as before after its disk has lost rows of elements',
    only: 'amnesia',
    edits: [
      {
        file: 'lib/replication/coordinator/reads/element-reads.ts',
        find: 'const isDoubtful = damage.isPossible &&',
        replace: 'const isDoubtful = false &&',
      },
      {
        file: 'lib/storage/replica/replica.ts',
        find: 'damaged: () => this.actors.renew(),',
        replace: 'damaged: () => undefined,',
      },
    ],
  },
  {
    name: 'C12',
    why: 'a string is deleted with the empty collection that an expiry has left beside it',
    only: 'overwrites',
    edits: [
      {
        file: 'lib/replication/transactions/reconciling.ts',
        find: '    if (visible(others, nowMs) !== undefined) return others;\n',
        replace: '',
      },
    ],
  },
  {
    name: 'C13',
    why: 'a string hides elements that it has not seen',
    only: 'overwrites',
    edits: [
      {
        file: 'lib/replication/transactions/reconciling.ts',
        find: 'if (kind === 0 || compareVersions(',
        replace: 'if (kind >= 0 || compareVersions(',
      },
    ],
  },
  {
    name: 'C14',
    why: 'the last element that an owner knows takes along those that it has missed',
    only: 'overwrites',
    edits: [
      {
        file: 'lib/replication/transactions/emptied-keys.ts',
        find: 'if (owners === undefined) return true;',
        replace: 'if (owners === undefined || count > 0) return true;',
      },
    ],
  },
  {
    name: 'C15',
    why: 'the crates of a fill have one hash, and hide each other in their leaf',
    only: 'overwrites',
    edits: [
      {
        file: 'lib/storage/records/record-hash.ts',
        find: 'if (!isCrate(storageKey)) return 0;',
        replace: 'if (at > 0) return 0;',
      },
    ],
  },
  {
    name: 'C16',
    why: 'a node decides on elements under an old record of their key, or under none',
    only: 'overwrites',
    edits: [
      {
        file: 'lib/replication/transactions/quorum-drafts.ts',
        find: 'if (this.#isBehind(place, record))',
        replace: 'if (this.#isBehind(place, record) && r < 0)',
      },
    ],
  },
];
