/**
 * Verifies all local records once a week, slot by slot. Otherwise bit rot in a record that is never
 * read might go unnoticed until the other replicas are lost too. Corrupt records are repaired from
 * the other owners.
 */

import { StoreError } from '../../base/errors.ts';
import type { BackgroundThrottle } from '../../base/runtime/admission-controller.ts';
import type { System } from '../../base/runtime/interfaces.ts';
import { Worker } from '../../base/runtime/worker.ts';
import { slotCount } from '../../model/ring/slots.ts';
import type { RecordKey } from '../../storage/records/record-key.ts';
import type { LeafReader } from './leaf-reader.ts';
import type { MerkleTrees } from './merkle-trees.ts';

export interface ScrubberDeps {
  readonly system: System;
  readonly background: BackgroundThrottle;
  readonly trees: MerkleTrees;
  readonly reader: LeafReader;
  /** Repairs a corrupt record from the other owners. Returns false if too few were reachable. */
  repair(recordKey: RecordKey): Promise<boolean>;
}

const weekMs = 7 * 24 * 3_600_000;

export class Scrubber {
  readonly #worker: Worker;
  readonly #deps: ScrubberDeps;
  /**
   * The next slot to scrub. It is not persisted; each process starts at a random slot so that all
   * slots are eventually covered.
   */
  #nextSlot: number;

  constructor(deps: ScrubberDeps) {
    this.#deps = deps;
    this.#worker = new Worker(deps.system, 'scrubber', () =>
      deps.trees.complete ? this.#step() : undefined,
    );
    this.#nextSlot = deps.system.random.below(slotCount);
  }

  start(): void {
    this.#worker.runEvery(weekMs / slotCount);
  }

  stop(): Promise<void> {
    return this.#worker.stop();
  }

  async #step(): Promise<void> {
    const { reader, background, repair, system } = this.#deps;
    const slot = this.#nextSlot;
    this.#nextSlot = (slot + 1) % slotCount;
    try {
      await background.slice();
      for (const recordKey of await reader.checkSlot(slot)) await repair(recordKey);
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
      this.#worker.reportFailure(error.message);
      system.log.verbose('failed to scrub a slot', { slot, reason: error.message });
    }
  }
}
