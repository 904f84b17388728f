import { expect } from 'chai';
import { countOwnersToRead } from '../../../lib/replication/reads/read-before-write.ts';

/** The ring as member 0 sees it. By default, R is 2 and three owners have long been serving. */
interface RingState {
  readonly owners?: readonly number[];
  readonly r?: number;
  readonly suspect?: number;
  readonly damaged?: number;
  /** Members that are up but do not coordinate yet. */
  readonly starting?: readonly number[];
  /** A member that has only just begun to coordinate. */
  readonly started?: number;
  readonly hasRecentDisconnect?: boolean;
}

function countFor(state: RingState): number {
  const { owners = [0, 1, 2], r = 2, starting = [], started, hasRecentDisconnect } = state;
  const deps = {
    damage: { isPossibleAmong: (members: number[]) => members.includes(state.damaged ?? -1) },
    lastMessages: { hasRecentDisconnect },
    sloppyWrites: { areUndelivered: false },
    ring: {
      self: 0,
      status: (member: number) => (member === state.suspect ? 'suspect' : 'up'),
      isCoordinating: (member: number) => !starting.includes(member),
    },
    terms: {
      hasRecentStart: starting.length > 0 || started !== undefined,
      hasChangedWithin: (member: number) => member === started,
    },
  };
  return countOwnersToRead(deps as unknown as Parameters<typeof countOwnersToRead>[0], owners, r);
}

const cases: readonly (readonly [title: string, state: RingState, count: number])[] = [
  ['counts R owners in a stable ring', {}, 2],
  ['counts all owners after a start', { started: 2 }, 3],
  ['counts all owners after a disconnect', { hasRecentDisconnect: true }, 3],
  ['counts all owners if one may have lost records', { damaged: 1 }, 3],
  ['omits a suspect owner in a stable ring', { suspect: 2, r: 3 }, 2],
  ['omits a suspect owner after a disconnect', { suspect: 2, hasRecentDisconnect: true }, 2],
  ['omits a starting owner while the others serve', { starting: [2] }, 2],
  ['omits a starting owner that may have lost records', { starting: [2], damaged: 2 }, 2],
  ['counts a starting owner if it is this node', { starting: [0] }, 3],
  ['counts a starting owner if fewer than R serve', { starting: [2], r: 3 }, 3],
  ['counts a starting owner if another has just started', { starting: [2], started: 1 }, 3],
  ['counts a starting owner if another may have lost records', { starting: [2], damaged: 1 }, 3],
  ['counts starting owners if only half serve', { owners: [0, 1, 2, 3], starting: [2, 3] }, 4],
];

describe('countOwnersToRead', () => {
  for (const [title, state, count] of cases) {
    it(title, () => {
      expect(countFor(state)).to.equal(count);
    });
  }
});
