/**
 * Runs a simulation in which only strict requests are fenced, as during an upgrade from 0.3.0. Ballots
 * would otherwise hide most bugs in direct commit and in the handover of leadership.
 */

import { RingView } from '../../lib/cluster/leadership/ring-view.ts';

const { fencesByDefault } = RingView.prototype;

export async function withoutDefaultFencing<T>(run: () => Promise<T>): Promise<T> {
  RingView.prototype.fencesByDefault = () => false;
  try {
    return await run();
  } finally {
    RingView.prototype.fencesByDefault = fencesByDefault;
  }
}

export function mayBeOrdered({ strict }: { readonly strict: boolean }): boolean {
  return strict || RingView.prototype.fencesByDefault === fencesByDefault;
}
