/** The definition of an injectable fault, and helpers shared by the fault tables. */

import type { Equipment, Lab } from '../lab.ts';
import { sleep } from '../trial.ts';

/** Number of nodes in the ring under test. */
export const nodesCount = 5;

/** Ends a fault and restarts any nodes that it stopped. */
export type End = () => Promise<void>;

export interface Fault {
  readonly name: string;
  readonly summary: string;
  readonly equipment?: readonly Equipment[];
  readonly directives?: readonly string[];
  /**
   * True if all nodes agree on which nodes are up during this fault, so counters and account totals
   * must stay exact.
   */
  readonly isAgreed?: boolean;
  /**
   * Number of affected nodes. Client impact is measured on the remaining nodes, or on all nodes if
   * none remains.
   */
  readonly victims: number;
  /**
   * Injects the fault into the nodes with the given indexes and returns the function that ends it.
   */
  strike(lab: Lab, victims: readonly number[]): Promise<End>;
}

/** Repeats `act` until the returned function is called. A round in progress always completes. */
export function repeatedly(everyMs: number, act: (round: number) => Promise<void>): End {
  let isOver = false;
  const rounds = (async () => {
    for (let round = 0; !isOver; round += 1) {
      await act(round);
      await sleep(everyMs);
    }
  })();
  return async () => {
    isOver = true;
    await rounds;
  };
}

export function only(victims: readonly number[]): number {
  const [victim] = victims;
  if (victim === undefined) throw new Error('the fault needs a victim node');
  return victim;
}
