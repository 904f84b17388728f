/** The definition of an injectable fault, and helpers shared by the fault tables. */

import { sleep } from '../sleep.ts';
import type { FaultFixture, TrialHarness } from '../trial-harness.ts';

/** Number of nodes in the ring under test. */
export const nodesCount = 5;

/** Ends a fault and restarts any nodes that it stopped. */
export type EndFault = () => Promise<void>;

export interface Fault {
  readonly name: string;
  readonly summary: string;
  readonly fixtures?: readonly FaultFixture[];
  readonly directives?: readonly string[];
  /**
   * True if all nodes agree on which nodes are up during this fault, so every read of the
   * accounts must show the right total.
   */
  readonly hasConsistentLiveness?: boolean;
  /**
   * Number of affected nodes. Client impact is measured on the remaining nodes, or on all nodes if
   * none remains.
   */
  readonly victims: number;
  /**
   * Injects the fault into the nodes with the given indexes and returns the function that ends it.
   */
  inject(lab: TrialHarness, victims: readonly number[]): Promise<EndFault>;
}

/** Repeats `act` until the returned function is called. A round in progress always completes. */
export function repeatUntilEnded(everyMs: number, act: (round: number) => Promise<void>): EndFault {
  let isEnded = false;
  const rounds = (async () => {
    for (let round = 0; !isEnded; round += 1) {
      await act(round);
      await sleep(everyMs);
    }
  })();
  return async () => {
    isEnded = true;
    await rounds;
  };
}

export function singleVictim(victims: readonly number[]): number {
  const [victim] = victims;
  if (victim === undefined) throw new Error('the fault needs a victim node');
  return victim;
}
