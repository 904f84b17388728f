/**
 * The state machine of one node's leadership. `leadership.ts` describes the protocol, runs the tasks
 * and reports their results as events.
 *
 *   starting -> probing -> acquiring -> leading -> draining -> recalling -> announcing -> flushing
 *                           ^     ^        |                                  ^           |    |
 *                           |     |        +---------> abandoning ------------+           |    v
 *                      standby <- resting <-----------------------------------------------+ stopped
 *
 * The diagram shows the main paths; `transitions` lists all of them.
 */

import { isCoordinatingTerm, type Term } from './terms.ts';

export type Phase =
  | 'starting'
  /** Waits until the members can route to this node. Other owners still coordinate its keys. */
  | 'probing'
  /** Waits for the members to yield. */
  | 'acquiring'
  | 'leading'
  /** Finishes its operations, including forwarded transactions that may need to lease its keys. */
  | 'draining'
  /** Waits for the leases that it has granted. */
  | 'recalling'
  /** Waits for its operations to end, but another node may already coordinate their keys. */
  | 'abandoning'
  /** Tells the members to switch to the next owner. */
  | 'announcing'
  /** Waits until the other members have received this node's replies. */
  | 'flushing'
  /** Lets requests that were sent before the step-down arrive. */
  | 'resting'
  /** Unfit to coordinate, but runs the requests that no other owner can. */
  | 'standby'
  | 'stopped';

export interface PhaseRules {
  /** What happens to an operation that a peer has forwarded. */
  readonly requests: 'run' | 'queue' | 'reject';
  readonly coordinates: boolean;
  readonly grantsLeases: boolean;
  /** True if routing is about to change, so that writes from this node's clients must wait. */
  readonly isChanging: boolean;
}

export const phaseRules: Readonly<Record<Phase, PhaseRules>> = {
  starting: { requests: 'queue', coordinates: false, grantsLeases: false, isChanging: false },
  probing: { requests: 'queue', coordinates: false, grantsLeases: false, isChanging: false },
  acquiring: { requests: 'queue', coordinates: false, grantsLeases: false, isChanging: true },
  leading: { requests: 'run', coordinates: true, grantsLeases: true, isChanging: false },
  draining: { requests: 'queue', coordinates: true, grantsLeases: true, isChanging: true },
  recalling: { requests: 'queue', coordinates: true, grantsLeases: false, isChanging: true },
  abandoning: { requests: 'queue', coordinates: false, grantsLeases: false, isChanging: true },
  announcing: { requests: 'queue', coordinates: false, grantsLeases: false, isChanging: true },
  flushing: { requests: 'reject', coordinates: false, grantsLeases: false, isChanging: false },
  resting: { requests: 'reject', coordinates: false, grantsLeases: false, isChanging: false },
  standby: { requests: 'run', coordinates: false, grantsLeases: true, isChanging: false },
  stopped: { requests: 'reject', coordinates: false, grantsLeases: false, isChanging: false },
};

export type LeadershipEvent =
  | 'start'
  /** The node starts, but is still loading data or is slower than its peers. */
  | 'startUnfit'
  | 'stop'
  /** The process was paused for so long that its peers may have marked it down. */
  | 'paused'
  | 'unfit'
  /** The node's own operations have finished, so only leases remain. */
  | 'drained'
  /** The current task has finished. */
  | 'done'
  /** The current task has ended, and the node must not go on to coordinate. */
  | 'failed';

/** Asynchronous work. Starting a task discards all further events of the previous one. */
export type LeadershipTask =
  'probe' | 'acquire' | 'drain' | 'drainLocal' | 'announce' | 'flush' | 'rest' | 'recover';

export type StepDownReason = 'startup' | 'unfit' | 'interrupted' | 'shutdown';

export interface LeadershipState {
  readonly phase: Phase;
  /** Why the node last stepped down. Undefined once it begins to acquire leadership again. */
  readonly reason: StepDownReason | undefined;
  /** The term that pings report. While acquiring, the node requests `term + 1`. */
  readonly term: Term;
}

export const initialState: LeadershipState = { phase: 'starting', reason: undefined, term: 0 };

interface Transition {
  readonly from: readonly Phase[];
  readonly on: LeadershipEvent;
  /** Restricts the transition to a step-down with this reason. */
  readonly when?: StepDownReason;
  readonly to: Phase;
  readonly reason?: StepDownReason;
  readonly task?: LeadershipTask;
}

/** The first matching row applies. An event that matches no row is ignored. */
const transitions: readonly Transition[] = [
  { from: ['starting'], on: 'start', to: 'probing', task: 'probe' },
  { from: ['starting'], on: 'startUnfit', to: 'announcing', reason: 'startup', task: 'announce' },
  { from: ['probing'], on: 'failed', to: 'announcing', reason: 'startup', task: 'announce' },
  { from: ['probing', 'resting', 'standby'], on: 'done', to: 'acquiring', task: 'acquire' },
  { from: ['acquiring'], on: 'done', to: 'leading' },

  { from: ['leading'], on: 'unfit', to: 'draining', reason: 'unfit', task: 'drain' },
  // Members that had already yielded may have switched to another coordinator during the pause.
  {
    from: ['acquiring', 'leading'],
    on: 'paused',
    to: 'abandoning',
    reason: 'interrupted',
    task: 'drainLocal',
  },
  { from: ['draining'], on: 'drained', to: 'recalling' },
  { from: ['draining', 'recalling'], on: 'paused', to: 'abandoning' },
  { from: ['draining', 'recalling', 'abandoning'], on: 'done', to: 'announcing', task: 'announce' },
  { from: ['announcing'], on: 'done', to: 'flushing', task: 'flush' },
  { from: ['flushing'], on: 'done', when: 'shutdown', to: 'stopped' },
  { from: ['flushing'], on: 'done', when: 'startup', to: 'standby', task: 'recover' },
  { from: ['flushing'], on: 'done', to: 'resting', task: 'rest' },
  { from: ['resting', 'standby'], on: 'failed', to: 'standby', task: 'recover' },

  { from: ['leading'], on: 'stop', to: 'draining', reason: 'shutdown', task: 'drain' },
  { from: ['draining'], on: 'stop', to: 'draining', reason: 'shutdown' },
  { from: ['recalling'], on: 'stop', to: 'recalling', reason: 'shutdown' },
  {
    from: [
      'starting',
      'probing',
      'acquiring',
      'abandoning',
      'announcing',
      'flushing',
      'resting',
      'standby',
    ],
    on: 'stop',
    to: 'abandoning',
    reason: 'shutdown',
    task: 'drain',
  },
];

export interface LeadershipStep {
  readonly state: LeadershipState;
  readonly task: LeadershipTask | undefined;
}

/** Returns the next state and the task to start, or undefined if the event changes nothing. */
export function step(state: LeadershipState, event: LeadershipEvent): LeadershipStep | undefined {
  if (event === 'stop' && state.reason === 'shutdown') return undefined;
  const row = transitions.find(
    ({ from, on, when = state.reason }) =>
      on === event && when === state.reason && from.includes(state.phase),
  );
  if (row === undefined) return undefined;
  const reason = row.to === 'acquiring' ? undefined : (row.reason ?? state.reason);
  return { state: { phase: row.to, reason, term: termIn(row.to, state.term) }, task: row.task };
}

function termIn(phase: Phase, term: Term): Term {
  if (phase === 'leading') return term + 1;
  if (phase !== 'announcing') return term;
  // Members may have recorded `term + 1` from an attempt that did not complete.
  return isCoordinatingTerm(term) ? term + 1 : term + 2;
}
