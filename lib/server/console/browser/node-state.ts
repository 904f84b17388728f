/** The word and the colour that stand for a node's state. */
import type { NodeReport } from '../../../cluster/status/ring-report.ts';
import type { Tone } from './dom.ts';

export interface StateLabel {
  readonly label: string;
  readonly tone: Tone;
}

export function nodeState({ state, vitals }: NodeReport): StateLabel {
  if (state === 'down' || state === 'unreachable') return { label: state, tone: 'bad' };
  if (state !== 'up') return { label: state, tone: 'accent' };
  if (vitals?.isDiskFull) return { label: 'disk full', tone: 'warning' };
  if (vitals?.storageState === 'fenced' || vitals?.storageState === 'degraded') {
    return { label: vitals.storageState, tone: 'warning' };
  }
  if (vitals?.notReadyReason) return { label: 'not ready', tone: 'warning' };
  return { label: state, tone: 'good' };
}
