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
export interface ShownRing {
  readonly self: number;
  readonly members: readonly Member[];
  /** Member numbers to include in the slot map. */
  readonly active: readonly number[];
  readonly reading: Layout;
  stateOf(member: number): MemberState;
  onChange(listener: () => void): void;
}

interface Endpoints {
  get(id: string): ClientEndpoint | undefined;
  onChange(listener: () => void): void;
}

export class SlotMaps {
  readonly #endpoints: Endpoints | undefined;
  readonly #ring: ShownRing;
  #map: SlotMap | undefined;
  #slots: SlotSet | undefined;
  /** The layout from which the cached map was built. */
  #layout: Layout | undefined;
  #members = '';
  #mayDiffer = true;

  constructor(ring: ShownRing, endpoints?: Endpoints) {
    this.#ring = ring;
    this.#endpoints = endpoints;
    const invalidate = (): void => {
      this.#mayDiffer = true;
    };
    ring.onChange(invalidate);
    endpoints?.onChange(invalidate);
  }

  current(): SlotMap {
    if (this.#map !== undefined && !this.#mayDiffer) return this.#map;
    this.#mayDiffer = false;
    const { reading, members, self } = this.#ring;
    const shown = this.#shown();
    const text = JSON.stringify(shown);
    if (this.#map !== undefined && this.#layout === reading && this.#members === text) {
      return this.#map;
    }
    this.#layout = reading;
    this.#members = text;
    this.#slots = undefined;
    this.#map = createSlotMap(reading, shown, members[self]?.id ?? '');
    return this.#map;
  }

  /** Returns the slots for which cluster clients see this node as the master. */
  ofSelf(): SlotSet {
    const map = this.current();
    this.#slots ??= localMasterSlots(map);
    return this.#slots;
  }

  #shown(): readonly SlotMapMember[] {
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
