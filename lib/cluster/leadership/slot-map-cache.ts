/**
 * Builds the Redis Cluster slot map from the read layout and the members' gossiped states. Returns
 * the same object until the map changes, so that callers can cache derived results.
 */

import type { ClientEndpoint } from '../../model/ring/client-endpoint.ts';
import type { Layout } from '../../model/ring/layout.ts';
import {
  createSlotMap,
  localMasterSlots,
  type SlotMap,
  type SlotMapMember,
} from '../../model/ring/slot-map.ts';
import type { SlotSet } from '../../model/ring/slot-set.ts';
import type { Member } from '../gossip/member.ts';
import type { MemberState } from './ring-view.ts';

/** The parts of a RingView that the slot map needs. */
export interface SlotMapSource {
  readonly self: number;
  readonly members: readonly Member[];
  /** Member numbers to include in the slot map. */
  readonly active: readonly number[];
  readonly readLayout: Layout;
  stateOf(member: number): MemberState;
  onChange(listener: () => void): void;
}

interface Endpoints {
  get(id: string): ClientEndpoint | undefined;
  onChange(listener: () => void): void;
}

export class SlotMapCache {
  readonly #endpoints: Endpoints | undefined;
  readonly #ring: SlotMapSource;
  #map: SlotMap | undefined;
  #slots: SlotSet | undefined;
  /** The layout from which the cached map was built. */
  #layout: Layout | undefined;
  #members = '';
  #isStale = true;

  constructor(ring: SlotMapSource, endpoints?: Endpoints) {
    this.#ring = ring;
    this.#endpoints = endpoints;
    const invalidate = (): void => {
      this.#isStale = true;
    };
    ring.onChange(invalidate);
    endpoints?.onChange(invalidate);
  }

  current(): SlotMap {
    if (this.#map !== undefined && !this.#isStale) return this.#map;
    this.#isStale = false;
    const { readLayout, members, self } = this.#ring;
    const listed = this.#listMembers();
    const text = JSON.stringify(listed);
    if (this.#map !== undefined && this.#layout === readLayout && this.#members === text) {
      return this.#map;
    }
    this.#layout = readLayout;
    this.#members = text;
    this.#slots = undefined;
    this.#map = createSlotMap(readLayout, listed, members[self]?.id ?? '');
    return this.#map;
  }

  /** Returns the slots for which cluster clients see this node as the master. */
  ownSlots(): SlotSet {
    const map = this.current();
    this.#slots ??= localMasterSlots(map);
    return this.#slots;
  }

  #listMembers(): readonly SlotMapMember[] {
    const { active, members } = this.#ring;
    return active.flatMap((number) => {
      const member = members[number];
      if (member === undefined) return [];
      const { id, host, port, peerPort } = member;
      const state = this.#ring.stateOf(number);
      const announced = this.#endpoints?.get(id);
      return [{ id, host, port, peerPort, state, ...(announced && { announced }) }];
    });
  }
}
