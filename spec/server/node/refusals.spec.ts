import { expect } from 'chai';
import type { Refusal } from '../../../lib/cluster/membership/standing.ts';
import type { PeerRequestCategory } from '../../../lib/replication/coordinator/peer-service.ts';
import { ServingGuard } from '../../../lib/server/node/refusals.ts';

interface State {
  readonly standing?: Refusal;
  readonly clock?: Refusal;
  readonly isRefilling?: boolean;
  readonly isEmptying?: boolean;
  readonly isDisputed?: boolean;
}

const twin: Refusal = { scope: 'writes', text: 'CLUSTERDOWN two processes' };
const removed: Refusal = { scope: 'everything', text: 'CLUSTERDOWN removed' };
const clock: Refusal = { scope: 'writes', text: 'CLUSTERDOWN clock' };

function refusalsOf(state: State): ServingGuard {
  return new ServingGuard({
    topology: { isKnown: (id) => id === 'member', isRebuilding: state.isRefilling === true },
    servingState: { refusal: state.standing },
    exchange: { conflictsWith: () => state.isDisputed === true },
    time: { refusal: state.clock },
    isWiping: () => state.isEmptying === true,
  });
}

/** Returns the services (read, keep, coordinate) that a node in this state provides to the peer. */
function given(state: State, from = 'member'): string {
  const services: readonly PeerRequestCategory[] = ['read', 'keep', 'coordinate'];
  const refusals = refusalsOf(state);
  const isGiven = (service: PeerRequestCategory): boolean => {
    try {
      refusals.check(from, service);
      return true;
    } catch {
      return false;
    }
  };
  return services.filter(isGiven).join(' ');
}

describe('ServingGuard', () => {
  const table: readonly (readonly [title: string, state: State, given: string])[] = [
    ['no peer requests in the normal state', {}, 'read keep coordinate'],
    [
      'all peer requests except reads while two processes share its node ID',
      { standing: twin },
      'read',
    ],
    ['all peer requests after the node was removed', { standing: removed }, ''],
    ['requests to coordinate writes while its clock is skewed', { clock }, 'read keep'],
    ['all peer requests except replicated writes while rebuilding', { isRefilling: true }, 'keep'],
    [
      'all peer requests until its old data has been wiped',
      { isRefilling: true, isEmptying: true },
      '',
    ],
    ['all requests from a member with a conflicting layout', { isDisputed: true }, ''],
  ];
  for (const [title, state, services] of table) {
    it(`rejects ${title}`, () => {
      expect(given(state)).to.equal(services);
    });
  }

  it('rejects all requests from a non-member', () => {
    expect(given({}, 'stranger')).to.equal('');
  });

  it('reports the most severe reason to clients when several apply', () => {
    const reasonOf = (state: State) => refusalsOf(state).current?.text;
    expect(reasonOf({})).to.equal(undefined);
    expect(reasonOf({ clock, isRefilling: true, standing: twin })).to.equal(twin.text);
    expect(reasonOf({ clock, isRefilling: true })).to.include('fills itself anew');
    expect(reasonOf({ clock })).to.equal(clock.text);
  });
});
