/**
 * Bounds the size of counters, which gain a share with every new actor (rule: counter folding). It
 * folds shares that are older than the reaper's grace period, provided that no member held a hint or
 * an unowned record in the slot during that period, so that only the owners can know of such shares.
 */

import { type Timestamp, timestampFromMs } from '../../model/causal/hybrid-clock.ts';
import { findShare, type Share } from '../../model/counters/counter.ts';
import { planFold } from '../../model/counters/folding.ts';
import type { SlotSet } from '../../model/ring/slot-set.ts';
import type { RecordKey } from '../../storage/records/record-key.ts';
import type { ReaperClient } from './reaper-client.ts';
import type { ReaperDeps } from './reaper-deps.ts';

const maxQueued = 10_000;
const foldsPerRound = 200;
const retryMs = 15_000;

export class CounterFolder {
  readonly #deps: ReaperDeps;
  readonly #owners: ReaperClient;
  readonly #queued = new Map<string, { readonly recordKey: RecordKey; dueAtMs: number }>();

  constructor(deps: ReaperDeps, owners: ReaperClient) {
    this.#deps = deps;
    this.#owners = owners;
  }

  /** If the queue is full, the counter waits for its next write or the next startup. */
  add(recordKey: RecordKey): void {
    if (this.#queued.size >= maxQueued || this.#queued.has(recordKey.id)) return;
    const dueAtMs = this.#deps.system.clock.monotonicMs() + this.#deps.graceMs;
    this.#queued.set(recordKey.id, { recordKey, dueAtMs });
  }

  async foldDue(findBlockedSlots: () => Promise<SlotSet>): Promise<void> {
    const { system, graceMs } = this.#deps;
    const nowMs = system.clock.monotonicMs();
    const due = [...this.#queued.values()].filter(({ dueAtMs }) => dueAtMs <= nowMs);
    if (due.length === 0) return;
    const upTo = timestampFromMs(system.clock.wallMs() - graceMs);
    const blockedSlots = await findBlockedSlots();
    for (const entry of due.sort((a, b) => a.dueAtMs - b.dueAtMs).slice(0, foldsPerRound)) {
      const { recordKey } = entry;
      entry.dueAtMs = nowMs + retryMs;
      if (blockedSlots.has(recordKey.slot)) continue;
      if (await this.#fold(recordKey, upTo)) this.#queued.delete(recordKey.id);
    }
  }

  /** Returns false if the counter needs another attempt. */
  async #fold(recordKey: RecordKey, upTo: Timestamp): Promise<boolean> {
    const { ring, foldCounter } = this.#deps;
    const owners = ring.ownersOf(recordKey.slot);
    if (!owners.includes(ring.self)) return true;
    const reports = await this.#owners.shareReports(owners, recordKey);
    const fold = planFold(reports, upTo);
    if (fold === undefined) return false;
    await foldCounter(recordKey, fold);
    const active = reports.flatMap(({ activeActors }) => activeActors);
    const isSettled = (share: Share): boolean =>
      active.includes(share.actor) || findShare(fold.retired, share) !== undefined;
    return reports.every(({ counter }) => counter.shares.every(isSettled));
  }
}
