import { expect } from 'chai';
import type { Refusal } from '../../../lib/cluster/membership/standing.ts';
import type { Service } from '../../../lib/replication/coordinator/peer-service.ts';
import { Refusals } from '../../../lib/server/node/refusals.ts';

interface State {
  readonly standing?: Refusal;
  readonly clock?: Refusal;
  readonly isRefilling?: boolean;
  readonly isEmptying?: boolean;
  readonly isDisputed?: boolean;
}

const twin: Refusal = { of: 'writes', text: 'CLUSTERDOWN two processes' };
const removed: Refusal = { of: 'everything', text: 'CLUSTERDOWN removed' };
const clock: Refusal = { of: 'writes', text: 'CLUSTERDOWN clock' };

function refusalsOf(state: State): Refusals {
  return new Refusals({
    topology: { isKnown: (id) => id === 'member', isRefilling: state.isRefilling === true },
    standing: { refusal: state.standing },
    exchange: { conflictsWith: () => state.isDisputed === true },
    time: { refusal: state.clock },
    isEmptying: () => state.isEmptying === true,
  });
}

/** What a peer is given, of the three things that it may ask for. */
function given(state: State, from = 'member'): string {
  const services: readonly Service[] = ['read', 'keep', 'coordinate'];
  const refusals = refusalsOf(state);
  const isGiven = (service: Service): boolean => {
    try {
      refusals.check(from, service);
      return true;
    } catch {
      return false;
    }
  };
  return services.filter(isGiven).join(' ');
}

describe('what a node refuses', () => {
  const table: readonly (readonly [title: string, state: State, given: string])[] = [
    ['nothing, as a rule', {}, 'read keep coordinate'],
    ['all but reads while two processes run as it', { standing: twin }, 'read'],
    ['everything once it was removed', { standing: removed }, ''],
    ['to coordinate writes while its clock is wrong', { clock }, 'read keep'],
    ['all but copies while it fills itself anew', { isRefilling: true }, 'keep'],
    ['everything until it has deleted what it held', { isRefilling: true, isEmptying: true }, ''],
    ['everything to a member with another layout of one version', { isDisputed: true }, ''],
  ];
  for (const [title, state, services] of table) {
    it(`is ${title}`, () => {
      expect(given(state)).to.equal(services);
    });
  }

  it('is everything to a stranger', () => {
    expect(given({}, 'stranger')).to.equal('');
  });

  it('is told to its clients with the gravest reason', () => {
    const reasonOf = (state: State) => refusalsOf(state).current?.text;
    expect(reasonOf({})).to.equal(undefined);
    expect(reasonOf({ clock, isRefilling: true, standing: twin })).to.equal(twin.text);
    expect(reasonOf({ clock, isRefilling: true })).to.include('fills itself anew');
    expect(reasonOf({ clock })).to.equal(clock.text);
  });
});
