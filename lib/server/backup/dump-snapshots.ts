/**
 * Turns a snapshot of the ring into the keys of a dump. The snapshot consists of raw records, so they
 * are copied to a scratch node, which reads them like any other node. That happens in parts, which
 * bounds the disk space.
 *
 * If no snapshot can be taken or read, the remaining keys come from the running ring, and the dump gets
 * a caveat.
 */

import { RedisError } from '../../base/errors.ts';
import { Deferred } from '../../base/maybe-promise.ts';
import { sleepFor } from '../../base/runtime/interfaces.ts';
import { WeightedSemaphore } from '../../base/runtime/weighted-semaphore.ts';
import { isTransientError } from '../../cluster/transport/transport.ts';
import type { CommandContext } from '../../commands/core/command.ts';
import type { DumpPiece, DumpSnapshot, LiveKeys } from '../../commands/core/deps.ts';
import { createInternalContext } from '../../commands/replay/internal-context.ts';
import { readKeys } from '../../commands/save/key-pieces.ts';
import { slotCount } from '../../model/ring/slots.ts';
import { RingSnapshot, type RingSnapshotDeps } from '../../replication/snapshots/ring-snapshot.ts';
import { copyPart, type EmptyReplica, type PartLimits } from './snapshot-parts.ts';

/** The delays between attempts. They add up to about 15 s, which outlasts the restart of a member. */
const retryDelaysMs = [50, 200, 500, 750, ...Array.from({ length: 13 }, () => 1000)];
/** A dump takes this many further snapshots if members keep losing their views. */
const maxReplacements = 3;
/** Each scratch node needs about 100 MB of memory, so further dumps wait. */
const maxScratchNodes = 4;

export interface SnapshotNodeOptions {
  readonly expiryFrozenAtMs: number;
  /** Stores the node's records, before its background tasks start. */
  fill(replica: EmptyReplica): Promise<void>;
}

export interface SnapshotNode {
  readonly call: CommandContext;
  /** Stops the node and deletes its files. */
  discard(): Promise<void>;
}

export type StartSnapshotNode = (options: SnapshotNodeOptions) => Promise<SnapshotNode>;

export interface DumpSnapshotsDeps extends RingSnapshotDeps, PartLimits {
  /** Undefined on a scratch node, whose own dumps need no snapshot. */
  readonly startNode: StartSnapshotNode | undefined;
}

export class DumpSnapshots {
  readonly #deps: DumpSnapshotsDeps;
  readonly #scratchNodes = new WeightedSemaphore(maxScratchNodes);

  constructor(deps: DumpSnapshotsDeps) {
    this.#deps = deps;
  }

  async take(): Promise<DumpSnapshot> {
    const released = new Deferred<void>();
    await new Promise<void>((granted) => {
      void this.#scratchNodes.run(1, async () => {
        granted();
        await released;
      });
    });
    const reader = new SnapshotReader(this.#deps, () => released.resolve());
    await reader.takeSnapshot();
    return reader;
  }
}

class SnapshotReader implements DumpSnapshot {
  caveat: string | undefined;
  readonly #deps: DumpSnapshotsDeps;
  readonly #onRelease: () => void;
  #snapshot: RingSnapshot | undefined;

  constructor(deps: DumpSnapshotsDeps, onRelease: () => void) {
    this.#deps = deps;
    this.#onRelease = onRelease;
  }

  /** Sets the caveat if all attempts fail. */
  async takeSnapshot(): Promise<void> {
    const deps = this.#deps;
    for (let attempt = 0; deps.startNode !== undefined; attempt += 1) {
      this.caveat = findObstacle(deps);
      if (this.caveat !== undefined) return;
      try {
        this.#snapshot = await RingSnapshot.take(deps);
        return;
      } catch (error) {
        this.caveat = `no snapshot could be taken: ${reasonOf(error)}`;
      }
      deps.system.log.verbose(this.caveat);
      const delayMs = retryDelaysMs[attempt];
      if (delayMs === undefined) return;
      await sleepFor(deps.system.timers, delayMs);
    }
  }

  async *pieces(readLive: LiveKeys): AsyncGenerator<DumpPiece> {
    let fromSlot = 0;
    for (let replacements = 0; fromSlot < slotCount && this.#snapshot !== undefined;) {
      const part = await this.#copy(this.#snapshot, fromSlot).catch(reasonOf);
      if (typeof part === 'string') {
        replacements += 1;
        await this.#replaceSnapshot(part, fromSlot > 0, replacements <= maxReplacements);
        continue;
      }
      try {
        yield* readKeys(createInternalContext(part.node.call));
      } finally {
        await part.node.discard();
      }
      fromSlot = part.endSlot;
    }
    if (fromSlot < slotCount) yield* readLive(fromSlot);
  }

  async #copy(
    snapshot: RingSnapshot,
    fromSlot: number,
  ): Promise<{ readonly node: SnapshotNode; readonly endSlot: number }> {
    const startNode = this.#deps.startNode as StartSnapshotNode;
    let endSlot = slotCount;
    await this.#deps.requireSpace();
    const node = await startNode({
      expiryFrozenAtMs: snapshot.takenAtMs,
      fill: async (replica) => {
        endSlot = await copyPart(snapshot, fromSlot, replica, this.#deps);
      },
    });
    return { node, endSlot };
  }

  /** Another snapshot gives a consistent dump only if no key has been read from the first one. */
  async #replaceSnapshot(reason: string, hasBegun: boolean, mayRetry: boolean): Promise<void> {
    const failure = `the snapshot could not be read: ${reason}`;
    if (this.#deps.isStopping()) throw new RedisError('ERR the server is shutting down');
    this.#deps.system.log.verbose(failure);
    this.#snapshot?.release();
    this.#snapshot = undefined;
    if (mayRetry) await this.takeSnapshot();
    if (hasBegun || !mayRetry) this.caveat = failure;
  }

  release(): void {
    this.#snapshot?.release();
    this.#onRelease();
  }
}

/** Returns the reason why an attempt is pointless, if there is one. */
function findObstacle(deps: DumpSnapshotsDeps): string | undefined {
  if (deps.isStopping()) return 'the server is shutting down';
  if (!deps.ring.allSupport('version-0.4')) return 'a member runs a release without snapshots';
  return RingSnapshot.isPossible(deps) ? undefined : 'too few owners are up for a snapshot';
}

/** Throws the error if it is a bug. */
function reasonOf(error: unknown): string {
  if (!isTransientError(error)) throw error;
  return error.message.replace(/^ERR /, '');
}
