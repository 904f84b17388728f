import { expect } from 'chai';
import * as fc from 'fast-check';
import {
  initialState,
  type LeadershipEvent,
  type LeadershipState,
  phaseRules,
  step,
} from '../../../lib/cluster/leadership/leadership-core.ts';
import { isCoordinatingTerm } from '../../../lib/cluster/leadership/terms.ts';

function stateAfter(events: readonly LeadershipEvent[], from = initialState): LeadershipState {
  return events.reduce((state, event) => step(state, event)?.state ?? state, from);
}

const acquiring = stateAfter(['start', 'done']);
const leading = stateAfter(['done'], acquiring);

/** Each step is an event, followed by the resulting phase, term and task, if one starts. */
const scenarios: Readonly<Record<string, readonly [LeadershipState, ...string[]]>> = {
  'probes the members before it acquires leadership': [
    initialState,
    'start: probing 0 probe',
    'done: acquiring 0 acquire',
    'done: leading 1',
  ],
  'stands by if it is unfit at startup': [
    initialState,
    'startUnfit: announcing 2 announce',
    'done: flushing 2 flush',
    'done: standby 2 recover',
    'done: acquiring 2 acquire',
    'done: leading 3',
  ],
  'stands by if it becomes unfit while probing': [
    stateAfter(['start']),
    'failed: announcing 2 announce',
    'done: flushing 2 flush',
    'done: standby 2 recover',
  ],
  'finishes its operations and leases before it stops': [
    leading,
    'stop: draining 1 drain',
    'drained: recalling 1',
    'done: announcing 2 announce',
    'done: flushing 2 flush',
    'done: stopped 2',
  ],
  'steps down and reacquires leadership after a pause': [
    leading,
    'paused: abandoning 1 drainLocal',
    'done: announcing 2 announce',
    'done: flushing 2 flush',
    'done: resting 2 rest',
    'done: acquiring 2 acquire',
  ],
  'stands by for as long as it is unfit': [
    stateAfter(['unfit', 'done', 'done', 'done'], leading),
    'failed: standby 2 recover',
    'failed: standby 2 recover',
    'done: acquiring 2 acquire',
  ],
  'supersedes the requested term when a pause ends an attempt': [
    acquiring,
    'paused: abandoning 0 drainLocal',
    'done: announcing 2 announce',
  ],
  'stops coordinating if it is paused while draining': [
    leading,
    'unfit: draining 1 drain',
    'paused: abandoning 1',
    'drained: abandoning 1',
  ],
  'keeps draining if it is stopped during a step-down': [
    leading,
    'unfit: draining 1 drain',
    'stop: draining 1',
  ],
};

const histories = fc.array(
  fc.oneof(
    fc.constant<LeadershipEvent>('done'),
    fc.constantFrom<LeadershipEvent>(
      'start',
      'startUnfit',
      'stop',
      'paused',
      'unfit',
      'drained',
      'failed',
    ),
  ),
  { maxLength: 40, size: 'max' },
);

describe('the leadership state machine', () => {
  for (const [title, [from, ...expected]] of Object.entries(scenarios)) {
    it(title, () => {
      let state = from;
      const actual = expected.map((line) => {
        const event = line.split(':')[0] as LeadershipEvent;
        const next = step(state, event);
        state = next?.state ?? state;
        return `${event}: ${state.phase} ${state.term} ${next?.task ?? ''}`.trim();
      });
      expect(actual).to.deep.equal(expected);
    });
  }

  it('coordinates only in an odd term, and never directly after a pause', async () => {
    const property = fc.property(histories, (events) => {
      const state = stateAfter(events);
      if (phaseRules[state.phase].coordinates)
        expect(isCoordinatingTerm(state.term)).to.equal(true);
      expect(phaseRules[stateAfter(['paused', 'done'], state).phase].coordinates).to.equal(false);
    });
    await fc.assert(property, { numRuns: 1000 });
  });

  it('stops in an even term from any state, whatever else happens', async () => {
    const property = fc.property(histories, histories, (earlier, later) => {
      const { phase, term } = stateAfter([...earlier, 'stop', ...later, 'done', 'done', 'done']);
      expect([phase, isCoordinatingTerm(term)]).to.deep.equal(['stopped', false]);
    });
    await fc.assert(property, { numRuns: 1000 });
  });
});
