import type { System } from '../../base/runtime/ports.ts';
import type { RingView } from '../../cluster/leadership/ring-view.ts';
import type { OperationSettings } from '../../replication/coordinator/common/parts.ts';

interface Copies {
  readonly n: number;
  readonly r: number;
  readonly w: number;
}

const fewMembers =
  'with two members, R or W of 2 means that one death stops quorum requests; ' +
  "'quorum 2 1 1' goes on with one";
const manyMembers =
  'the ring has more members than copies of a key, so scripts, and what else changes several ' +
  'keys together, need one {hash tag} in the names of these';

/** undefined: there is nothing to know. */
export function adviceOnSize(members: number, { n, r, w }: Copies): string | undefined {
  if (members > n) return manyMembers;
  return members === 2 && (r === n || w === n) ? fewMembers : undefined;
}

/** Says it now, and whenever it changes. */
export function adviseOnSize({
  ring,
  settings,
  system,
}: {
  readonly ring: RingView;
  readonly settings: () => OperationSettings;
  readonly system: System;
}): void {
  let said: string | undefined;
  const look = (): void => {
    const { r, w } = settings().quorum(0);
    // While a small ring grows, the layout that is read from has fewer copies than it is going to.
    const { n, members: ids } = ring.layouts.at(-1) ?? ring.reading;
    const members = ids.length;
    const advice = adviceOnSize(members, { n, r, w });
    if (advice !== undefined && advice !== said) {
      system.log.warning(advice, { members, n, r, w });
    }
    said = advice;
  };
  ring.onChange(look);
  look();
}
