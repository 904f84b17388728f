/**
 * Sends this node's batches to one region, in order and pipelined, until that region has stored them.
 * A batch that is too old, does not fit or is refused repeatedly is dropped, which leaves a gap.
 */

import type { System, Timer } from '../../base/runtime/interfaces.ts';
import { linkKinds } from '../../cluster/regions/link-messages.ts';
import type { RemoteRegion } from '../../cluster/regions/remote-region.ts';
import { PeerError } from '../../cluster/transport/transport.ts';
import type { OutboxBatch } from './outbox.ts';

export interface StreamLimits {
  /** No record is sent later than this after it was read (rule: region message age). */
  readonly maxAgeMs: number;
  maxBytes(): number;
}

interface Entry {
  readonly batch: OutboxBatch;
  state: 'waiting' | 'sent' | 'done';
  refusals: number;
}

const maxBatchesInFlight = 128;
const maxBytesInFlight = 8 * 1024 * 1024;
const retryMs = 100;
/** A slot that has no quorum in the region must not hold back the others for long. */
const maxRefusals = 5;

export class RegionStream {
  /** The size of the batches that the region has not stored yet. */
  bytes = 0;
  readonly #remote: RemoteRegion;
  readonly #system: System;
  readonly #limits: StreamLimits;
  /** Oldest first. */
  readonly #entries: Entry[] = [];
  #batchesInFlight = 0;
  #bytesInFlight = 0;
  #retry: Timer | undefined;

  constructor(remote: RemoteRegion, system: System, limits: StreamLimits) {
    this.#remote = remote;
    this.#system = system;
    this.#limits = limits;
  }

  /** The commit time of the oldest row that the region has not stored. */
  get oldestLinkMs(): number | undefined {
    return this.#entries[0]?.batch.linkMs;
  }

  add(batch: OutboxBatch): void {
    this.#entries.push({ batch, state: 'waiting', refusals: 0 });
    this.bytes += batch.body.length;
    this.#pump();
  }

  stop(): void {
    this.#retry?.cancel();
    for (const entry of this.#entries.splice(0)) entry.state = 'done';
    this.bytes = 0;
  }

  #pump(): void {
    this.#dropOverdue();
    if (this.#retry !== undefined || this.#entries.length === 0) return;
    if (!this.#remote.isUp) {
      this.#pumpLater();
      return;
    }
    for (const entry of this.#entries) {
      if (this.#batchesInFlight >= maxBatchesInFlight || this.#bytesInFlight >= maxBytesInFlight)
        return;
      if (entry.state === 'waiting') this.#send(entry);
      if (this.#retry !== undefined) return;
    }
  }

  #dropOverdue(): void {
    const oldestMs = this.#system.clock.monotonicMs() - this.#limits.maxAgeMs;
    const maxBytes = this.#limits.maxBytes();
    for (let [first] = this.#entries; first !== undefined; [first] = this.#entries) {
      if (first.state !== 'done') {
        if (first.batch.monotonicMs >= oldestMs && this.bytes <= maxBytes) return;
        this.#drop(first);
      }
      this.#entries.shift();
    }
  }

  #send(entry: Entry): void {
    const { body } = entry.batch;
    entry.state = 'sent';
    this.#batchesInFlight += 1;
    this.#bytesInFlight += body.length;
    const end = (error?: unknown): void => {
      this.#batchesInFlight -= 1;
      this.#bytesInFlight -= body.length;
      if (entry.state === 'sent' && error === undefined) this.#finish(entry);
      else if (entry.state === 'sent') this.#fail(entry, error);
      this.#system.timers.soon(() => this.#pump());
    };
    this.#remote.call(linkKinds.records, body).listen(() => end(), end);
  }

  #fail(entry: Entry, error: unknown): void {
    entry.state = 'waiting';
    if (error instanceof PeerError && error.code === 'refused') entry.refusals += 1;
    if (entry.refusals >= maxRefusals) this.#drop(entry);
    this.#pumpLater();
  }

  #drop(entry: Entry): void {
    this.#remote.reportGap();
    this.#finish(entry);
  }

  #finish(entry: Entry): void {
    entry.state = 'done';
    this.bytes -= entry.batch.body.length;
  }

  #pumpLater(): void {
    this.#retry ??= this.#system.timers.after(retryMs, () => {
      this.#retry = undefined;
      this.#pump();
    });
  }
}
