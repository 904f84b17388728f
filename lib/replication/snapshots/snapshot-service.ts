/**
 * A node's part in snapshots of the ring (rule: ring snapshots). It pauses its writes, keeps a view of its
 * storage, and serves that view to the node that asked for it. The pause and the view both end by
 * themselves if that node fails.
 */

import { emptyBytes } from '../../base/bytes.ts';
import { RedisError } from '../../base/errors.ts';
import { type MaybePromise, noop } from '../../base/maybe-promise.ts';
import { type System, sleepFor, type Timer, waitAtMost } from '../../base/runtime/interfaces.ts';
import type { InFlight } from '../../cluster/leadership/in-flight.ts';
import type { RingView } from '../../cluster/leadership/ring-view.ts';
import type { Store } from '../../storage/engine/store.ts';
import type { HintStore } from '../../storage/replica/hint-store.ts';
import type { Replica } from '../../storage/replica/replica.ts';
import type { Acceptor } from '../ordered/acceptor.ts';
import type { WriteGate } from '../pipeline/lock/write-gate.ts';
import { LocalSnapshot } from './local-snapshot.ts';
import {
  decodeSnapshotRequest,
  encodeMemberIds,
  encodeSnapshotInfo,
  encodeSnapshotPage,
  type ReadRequest,
} from './snapshot-messages.ts';

/** A pause ends after this long, even if the snapshot then fails. */
export const maxPauseMs = 200;
/** A view is closed if it has been neither read nor renewed for this long. */
export const snapshotLeaseMs = 60_000;
const proposalPollMs = 2;

export interface SnapshotServiceDeps {
  readonly decisions: InFlight;
  readonly hints: Pick<HintStore, 'pending'>;
  readonly replica: Pick<Replica, 'flushed'>;
  readonly ring: RingView;
  readonly store: Store;
  readonly system: System;
}

export interface SnapshotServiceOptions {
  readonly acceptor: Pick<Acceptor, 'hasUnappliedProposals'>;
  readonly gate: WriteGate;
  /** Throws if this node's data must not be used, for example because it is being rebuilt. */
  requireReads(): void;
}

interface HeldSnapshot {
  readonly snapshot: LocalSnapshot;
  expiry: Timer | undefined;
}

export class SnapshotService {
  readonly #deps: SnapshotServiceDeps;
  readonly #options: SnapshotServiceOptions;
  readonly #held = new Map<number, HeldSnapshot>();
  #pause: { readonly id: number; readonly expiry: Timer } | undefined;
  #isStopped = false;

  constructor(deps: SnapshotServiceDeps, options: SnapshotServiceOptions) {
    this.#deps = deps;
    this.#options = options;
  }

  handle(body: Buffer): MaybePromise<Buffer> {
    if (this.#isStopped) throw new RedisError('ERR the node is shutting down');
    const request = decodeSnapshotRequest(body);
    switch (request.op) {
      case 'flush':
        return this.#flush();
      case 'pause':
        return this.#pauseWrites(request.id);
      case 'take':
        return this.#take(request.id);
      case 'resume':
        return this.#resume(request.id);
      case 'read':
        return this.#read(request);
      case 'renew':
        this.#renew(request.id);
        return emptyBytes;
      default:
        this.#release(request.id);
        return emptyBytes;
    }
  }

  stop(): void {
    this.#isStopped = true;
    this.#endPause();
    for (const id of this.#held.keys()) this.#release(id);
  }

  /** Flushes the write buffer, so that little is left to flush when the snapshot is taken. */
  async #flush(): Promise<Buffer> {
    await this.#deps.store.snapshot().close();
    return emptyBytes;
  }

  /** Replies once every write that has passed the gate is complete. */
  async #pauseWrites(id: number): Promise<Buffer> {
    const { decisions, store, system } = this.#deps;
    const { acceptor, gate } = this.#options;
    if (this.#pause !== undefined) throw new RedisError('ERR another snapshot is being taken');
    this.#pause = { id, expiry: system.timers.after(maxPauseMs, () => this.#endPause()) };
    gate.close();
    await waitAtMost(system.timers, maxPauseMs, decisions.settled());
    // The proposer of such a proposal may have failed after only some owners had applied it.
    while (this.#pause?.id === id && acceptor.hasUnappliedProposals)
      await sleepFor(system.timers, proposalPollMs);
    await store.readable();
    this.#requirePause(id);
    return emptyBytes;
  }

  #take(id: number): Buffer {
    const { hints, replica, ring, store } = this.#deps;
    this.#options.requireReads();
    if (this.#held.has(id)) throw new RedisError('ERR the snapshot has been taken already');
    const targets = hints.pending === 0 ? [] : ring.members.map((_, at) => ring.idBytesOf(at));
    const snapshot = new LocalSnapshot(store, targets);
    this.#held.set(id, { snapshot, expiry: undefined });
    this.#renew(id);
    const { streams } = snapshot;
    return encodeSnapshotInfo({ layout: ring.version, streams, flushed: replica.flushed });
  }

  /** Fails if the pause has ended early, because later writes may then be in other nodes' views. */
  #resume(id: number): Buffer {
    const { ring } = this.#deps;
    this.#requirePause(id);
    this.#endPause();
    const up = ring.retained.filter((member) => !ring.isDown(member));
    return encodeMemberIds(up.map((member) => ring.idOf(member)));
  }

  #requirePause(id: number): void {
    if (this.#pause?.id !== id)
      throw new RedisError(`ERR the writes in progress took longer than ${maxPauseMs} ms`);
  }

  #endPause(): void {
    this.#pause?.expiry.cancel();
    this.#pause = undefined;
    this.#options.gate.open();
  }

  async #read({ id, stream, from }: ReadRequest): Promise<Buffer> {
    return encodeSnapshotPage(await this.#renew(id).read(stream, from));
  }

  #renew(id: number): LocalSnapshot {
    const held = this.#held.get(id);
    if (held === undefined) throw new RedisError('ERR the node no longer has the snapshot');
    held.expiry?.cancel();
    held.expiry = this.#deps.system.timers.after(snapshotLeaseMs, () => this.#release(id));
    return held.snapshot;
  }

  /** Also ends the pause, so that a failed attempt does not delay writes any longer. */
  #release(id: number): void {
    const held = this.#held.get(id);
    this.#held.delete(id);
    held?.expiry?.cancel();
    held?.snapshot.close().catch(noop);
    if (this.#pause?.id === id) this.#endPause();
  }
}
