/** Connects the write path to the other regions, with one stream and one repair for each. */

import { assert } from '../../base/assert.ts';
import { sleepFor } from '../../base/runtime/interfaces.ts';
import { Worker } from '../../base/runtime/worker.ts';
import type { RegionLinks } from '../../cluster/regions/region-links.ts';
import type { RegionState } from '../../cluster/regions/region-state.ts';
import { maxClockOffsetMs, type RemoteRegion } from '../../cluster/regions/remote-region.ts';
import { type Timestamp, timestampFromMs } from '../../model/causal/hybrid-clock.ts';
import type { RecordKey } from '../../storage/records/record-key.ts';
import type { StagedRow } from '../../storage/replica/record-store.ts';
import type { RegionHooks } from '../quorum/region-hooks.ts';
import { CoordinatorService } from './coordinator-service.ts';
import { Gateway } from './gateway.ts';
import { Outbox } from './outbox.ts';
import { PostponedKeys } from './postponed-keys.ts';
import { RegionFlush } from './region-flush.ts';
import type { RegionMergeDeps } from './region-merge.ts';
import { RegionRepair, type RegionRepairDeps } from './region-repair.ts';
import { RegionStream } from './region-stream.ts';

export interface RegionReplicationDeps
  extends RegionMergeDeps,
    Pick<RegionRepairDeps, 'linkTimeMs' | 'mayHaveStaleDisk' | 'neededFromMs'> {
  readonly links: RegionLinks;
  /** The reaper's grace period, within which every record must have arrived. */
  readonly graceMs: number;
  /** `region-backlog-bytes` */
  maxBacklogBytes(): number;
}

interface Sender {
  readonly stream: RegionStream;
  readonly repair: RegionRepair;
}

/**
 * The shares of the grace period that a record may wait for a link and travel over it: 20 and 30 of its
 * 90 s. The rest is left for the messages within the receiving region (rule: region message age).
 */
const waitShare = 2 / 9;
const travelShare = 1 / 3;
const reconcilePeriodMs = 1000;
const drainPollMs = 10;

export class RegionReplication implements RegionHooks {
  readonly #state: RegionState;
  readonly #senders = new Map<RemoteRegion, Sender>();
  readonly #postponed = new PostponedKeys();
  #parts:
    | {
        readonly deps: RegionReplicationDeps;
        readonly outbox: Outbox;
        readonly flush: RegionFlush;
        readonly reconciler: Worker;
      }
    | undefined;

  /** The write path needs this object before the components exist that `start` takes. */
  constructor(state: RegionState) {
    this.#state = state;
  }

  start(deps: RegionReplicationDeps): void {
    const outbox = new Outbox(deps, {
      onBatch: (batch) => {
        for (const { stream } of this.#senders.values()) stream.add(batch);
      },
      onGap: () => this.reportGap(),
    });
    const flush = new RegionFlush(deps, deps.links);
    const reconciler = new Worker(deps.system, 'region-reconciliation', () => {
      for (const meta of this.#postponed.takeUpTo(this.gaplessUpTo()))
        deps.replica.staging.recheck(meta);
    });
    this.#parts = { deps, outbox, flush, reconciler };
    const service = new CoordinatorService(deps);
    service.start();
    new Gateway({ ...deps, service, maxTravelMs: travelShare * deps.graceMs }).start();
    flush.start();
    reconciler.runEvery(reconcilePeriodMs);
    deps.links.onChange(() => this.#refreshSenders());
    this.#refreshSenders();
  }

  /** Waits up to `withinMs` for the reachable regions to store what this node has committed. */
  async drain(withinMs: number): Promise<void> {
    if (this.#parts === undefined) return;
    const { deps, outbox } = this.#parts;
    outbox.close();
    const isBusy = (remote: RemoteRegion): boolean =>
      remote.isUp && remote.oldestPendingMs() !== undefined;
    for (
      let leftMs = withinMs;
      leftMs > 0 && deps.links.remotes.some(isBusy);
      leftMs -= drainPollMs
    )
      await sleepFor(deps.system.timers, drainPollMs);
  }

  async stop(): Promise<void> {
    this.#parts?.outbox.close();
    const senders = [...this.#senders.keys()].map((remote) => this.#stopSender(remote));
    await Promise.all([...senders, this.#parts?.reconciler.stop()]);
  }

  backlogBytes(remote: RemoteRegion): number {
    return this.#senders.get(remote)?.stream.bytes ?? 0;
  }

  isLinked(): boolean {
    return this.#state.isLinked;
  }

  ownNumber(): number | undefined {
    return this.#state.own?.number;
  }

  linkedSince(): Timestamp {
    const { linkedSinceMs } = this.#state;
    if (linkedSinceMs === undefined) return Number.POSITIVE_INFINITY;
    return timestampFromMs(this.#state.toRingTime(linkedSinceMs));
  }

  /** A write gets its timestamp before it is acknowledged, which can take two request timeouts. */
  gaplessUpTo(): Timestamp {
    const { deps } = this.#started();
    const state = this.#state;
    const upToMs = state.toRingTime(Math.min(state.gaplessUpToMs, state.nowMs()));
    if (upToMs === 0) return 0;
    return timestampFromMs(upToMs - 2 * deps.settings().timeoutMs - maxClockOffsetMs);
  }

  reconcileAfter(meta: RecordKey, timestamp: Timestamp): void {
    this.#postponed.add(meta, timestamp);
  }

  ship(rows: readonly StagedRow[]): void {
    if (this.#senders.size > 0) this.#started().outbox.add(rows);
  }

  reportGap(): void {
    for (const remote of this.#senders.keys()) remote.reportGap();
  }

  prepareFlush(dbs: readonly number[]): Promise<Timestamp> {
    return this.#started().flush.prepare(dbs);
  }

  flush(body: Buffer): Promise<readonly string[]> {
    return this.#started().flush.send(body);
  }

  #started() {
    assert(this.#parts !== undefined, 'the regions must be started before the write path');
    return this.#parts;
  }

  #refreshSenders(): void {
    const { deps, outbox } = this.#started();
    const { graceMs, links, maxBacklogBytes, system } = deps;
    const maxAgeMs = waitShare * graceMs;
    for (const remote of this.#senders.keys())
      if (!links.remotes.includes(remote)) void this.#stopSender(remote);
    for (const remote of links.remotes.filter((one) => !this.#senders.has(one))) {
      const stream = new RegionStream(remote, system, { maxAgeMs, maxBytes: maxBacklogBytes });
      remote.oldestPendingMs = () => stream.oldestLinkMs ?? outbox.oldestLinkMs;
      // The writes before this moment have entered no stream.
      remote.reportGap();
      this.#senders.set(remote, {
        stream,
        repair: new RegionRepair({ ...deps, maxAgeMs }, remote),
      });
    }
  }

  /** The stream is gone, so this node must not claim any further progress. */
  #stopSender(remote: RemoteRegion): Promise<void> | undefined {
    const sender = this.#senders.get(remote);
    const stoppedAtMs = remote.oldestPendingMs() ?? this.#state.nowMs();
    remote.oldestPendingMs = () => stoppedAtMs;
    this.#senders.delete(remote);
    sender?.stream.stop();
    return sender?.repair.stop();
  }
}
