/**
 * Verifies all local records once a week, slot by slot. Otherwise bit rot in a record that is never
 * read might go unnoticed until the other replicas are lost too. Corrupt records are repaired from
 * the other owners.
 */
import { StoreError } from '../../base/errors.ts';
import type { BackgroundThrottle } from '../../base/runtime/admission-controller.ts';
import type { System, Timer } from '../../base/runtime/ports.ts';
import { slotCount } from '../../model/ring/slots.ts';
import type { RecordKey } from '../../storage/records/place.ts';
import type { HashTrees } from './hash-trees.ts';
import type { LeafReader } from './leaf-reader.ts';

export interface ScrubPorts {
  readonly system: System;
  readonly background: BackgroundThrottle;
  readonly trees: HashTrees;
  readonly reader: LeafReader;
  /** Repairs a corrupt record from the other owners. Returns false if too few were reachable. */
  mend(place: RecordKey): Promise<boolean>;
}

const weekMs = 7 * 24 * 3_600_000;

export class Scrub {
  readonly #ports: ScrubPorts;
  #timer: Timer | undefined;
  #running: Promise<void> | undefined;
  /**
   * The next slot to scrub. It is not persisted; each process starts at a random slot so that all
   * slots are eventually covered.
   */
  #next: number;

  constructor(ports: ScrubPorts) {
    this.#ports = ports;
    this.#next = ports.system.random.below(slotCount);
  }

  start(): void {
    this.#timer = this.#ports.system.timers.every(weekMs / slotCount, () => {
      if (this.#running !== undefined || !this.#ports.trees.complete) return;
      this.#running = this.#step().finally(() => {
        this.#running = undefined;
      });
    });
  }

  async stop(): Promise<void> {
    this.#timer?.cancel();
    await this.#running;
  }

  async #step(): Promise<void> {
    const { reader, background, mend, system } = this.#ports;
    const slot = this.#next;
    this.#next = (slot + 1) % slotCount;
    try {
      await background.slice();
      for (const place of await reader.check(slot)) await mend(place);
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
      system.log.verbose('failed to scrub a slot', { slot, reason: error.message });
    }
  }
}
