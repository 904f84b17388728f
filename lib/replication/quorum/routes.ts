/**
 * Lists the members that may coordinate a key, in order of preference. All nodes choose the same
 * first member, so a key's writes execute on one node, in one order.
 *
 * Routes follow the oldest active layout, which all members retire at nearly the same time. A
 * suspect owner remains a candidate until it is marked down. Otherwise, nodes that disagree about a
 * brief silence would send writes to different owners.
 */

import type { Deferred } from '../../base/maybe-promise.ts';
import { noop } from '../../base/maybe-promise.ts';
import type { RingView } from '../../cluster/leadership/ring-view.ts';
import type { RecordKey } from '../../storage/records/record-key.ts';

/** A commit mode's view of which members coordinate, and of when one of them has failed. */
export interface Coordinators {
  /** True if ballots keep two coordinators apart, so that replacing one early is safe. */
  readonly areFenced: boolean;
  /** The member that holds the slot's lock. */
  coordinatorOf(slot: number): number | undefined;
  /** The member to which requests on the slot are sent. */
  executorOf(slot: number): number | undefined;
  /** True while requests should wait for the slot's owners to respond or to be marked down. */
  isInDoubt(slot: number): boolean;
  /** False if requests should avoid the member although it is not marked down. */
  isResponsive(member: number): boolean;
  /** Reports a member that responds, but refuses to serve. */
  avoid(member: number): void;
  /** Wraps a call so that it fails early if the slot fails over from `member` to another owner. */
  watch(member: number, slot: number, call: Deferred<Buffer>): Deferred<Buffer>;
}

/** Relies on each coordinator until it steps down or is marked down. */
export function announcedCoordinators(ring: Pick<RingView, 'coordinatorOf'>): Coordinators {
  const coordinatorOf = (slot: number): number | undefined => ring.coordinatorOf(slot);
  return {
    areFenced: false,
    coordinatorOf,
    executorOf: coordinatorOf,
    isInDoubt: () => false,
    isResponsive: () => true,
    avoid: noop,
    watch: (_member, _slot, call) => call,
  };
}

/** True if some keys are not owned by every member. */
export function hasRemoteKeys(ring: RingView): boolean {
  return ring.active.length > ring.n;
}

/**
 * Returns the candidate coordinators of a read-modify-write, best first. Only owners qualify, since
 * only they have the current value.
 */
export function ownerRoutes(
  { ring }: { readonly ring: RingView },
  { slot }: Pick<RecordKey, 'slot'>,
): readonly number[] {
  const owners = ring.coordinatorsOf(slot).filter((member) => ring.acceptsWrites(member));
  const acting = owners.filter((owner) => ring.isCoordinating(owner));
  return acting.length === owners.length
    ? owners
    : [...acting, ...owners.filter((owner) => !acting.includes(owner))];
}

/** Returns the fallbacks that may execute a write in place of the owners, best first. */
export function fallbackRoutes(
  { ring }: { readonly ring: RingView },
  { slot }: Pick<RecordKey, 'slot'>,
): readonly number[] {
  return ring.fallbacksOf(slot).filter((member) => ring.acceptsWrites(member));
}
