import { expect } from 'chai';
import type { Refusal } from '../../../lib/cluster/membership/serving-state.ts';
import { ServingGuard } from '../../../lib/server/node/serving-guard.ts';

interface State {
  readonly servingState?: Refusal;
  readonly clock?: Refusal;
  readonly isRebuilding?: boolean;
  readonly isWiping?: boolean;
  readonly hasLayoutConflict?: boolean;
}

const duplicateProcess: Refusal = { scope: 'writes', text: 'CLUSTERDOWN two processes' };
const removed: Refusal = { scope: 'everything', text: 'CLUSTERDOWN removed' };
const clock: Refusal = { scope: 'writes', text: 'CLUSTERDOWN clock' };

function createGuard(state: State): ServingGuard {
  return new ServingGuard({
    topology: { isKnown: (id) => id === 'member', isRebuilding: state.isRebuilding === true },
    servingState: { refusal: state.servingState },
    exchange: { conflictsWith: () => state.hasLayoutConflict === true },
    time: { refusal: state.clock },
    isWiping: () => state.isWiping === true,
  });
}

/** Returns the services (read, keep, coordinate) that a node in this state provides to the peer. */
function allowedServices(state: State, from = 'member'): string {
  const services = ['read', 'keep', 'coordinate'] as const;
  const guard = createGuard(state);
  const isAllowed = (service: (typeof services)[number]): boolean => {
    try {
      guard.admitPeer(from, service);
      return true;
    } catch {
      return false;
    }
  };
  return services.filter(isAllowed).join(' ');
}

describe('ServingGuard', () => {
  const table: readonly (readonly [title: string, state: State, given: string])[] = [
    ['no peer requests in the normal state', {}, 'read keep coordinate'],
    [
      'all peer requests except reads while two processes share its node ID',
      { servingState: duplicateProcess },
      'read',
    ],
    ['all peer requests after the node was removed', { servingState: removed }, ''],
    ['requests to coordinate writes while its clock is skewed', { clock }, 'read keep'],
    ['all peer requests except replicated writes while rebuilding', { isRebuilding: true }, 'keep'],
    [
      'all peer requests until its old data has been wiped',
      { isRebuilding: true, isWiping: true },
      '',
    ],
    ['all requests from a member with a conflicting layout', { hasLayoutConflict: true }, ''],
  ];
  for (const [title, state, services] of table) {
    it(`rejects ${title}`, () => {
      expect(allowedServices(state)).to.equal(services);
    });
  }

  it('rejects all requests from a non-member', () => {
    expect(allowedServices({}, 'stranger')).to.equal('');
  });

  it('reports the most severe reason to clients when several apply', () => {
    const reasonOf = (state: State) => createGuard(state).current?.text;
    expect(reasonOf({})).to.equal(undefined);
    expect(reasonOf({ clock, isRebuilding: true, servingState: duplicateProcess })).to.equal(
      duplicateProcess.text,
    );
    expect(reasonOf({ clock, isRebuilding: true })).to.include('is rebuilding');
    expect(reasonOf({ clock })).to.equal(clock.text);
  });
});
