/** Logs advice for operators about the size of the ring. */
import type { System } from '../../base/runtime/interfaces.ts';
import type { RingView } from '../../cluster/leadership/ring-view.ts';
import type { OperationSettings } from '../../replication/quorum/deps.ts';

interface QuorumSizes {
  readonly n: number;
  readonly r: number;
  readonly w: number;
}

const twoMembersWarning =
  'with two members and R or W of 2, quorum requests fail if either member is down; ' +
  "use 'quorum 2 1 1' to tolerate one failure";

/** Returns a warning about the limitations of this ring size, or undefined if there are none. */
export function getRingSizeWarning(members: number, { n, r, w }: QuorumSizes): string | undefined {
  return members === 2 && (r === n || w === n) ? twoMembersWarning : undefined;
}

/** Logs the ring size warning now, and again whenever a ring change produces a different one. */
export function logRingSizeWarnings({
  ring,
  settings,
  system,
}: {
  readonly ring: RingView;
  readonly settings: () => OperationSettings;
  readonly system: System;
}): void {
  let lastWarning: string | undefined;
  const check = (): void => {
    const { r, w } = settings().quorum(0);
    // Use the newest layout: while a small ring grows, the read layout still has a lower N.
    const { n, members: ids } = ring.layouts.at(-1) ?? ring.readLayout;
    const members = ids.length;
    const warning = getRingSizeWarning(members, { n, r, w });
    if (warning !== undefined && warning !== lastWarning) {
      system.log.warning(warning, { members, n, r, w });
    }
    lastWarning = warning;
  };
  ring.onChange(check);
  check();
}
