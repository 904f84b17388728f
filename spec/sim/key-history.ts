/**
 * The history of a key: every write submitted to any disk, indexed by dot, with its content, its
 * client operation and the writes that it may supersede. Stored records are checked against it.
 *
 * The `claims` of a write are the versions that it may supersede. For DYN.PUT this is the client's
 * context. For other writes it is the coordinator's version vector, observed when the coordinator
 * submits the new row to its disk. If the coordinator crashed before that, the claims stay unknown
 * and the checker accepts any loss that they might explain.
 */

import type { Timestamp } from '../../lib/model/causal/hybrid-clock.ts';
import type { Sibling } from '../../lib/model/causal/record.ts';
import { coversDot, type Dot, type VersionVector } from '../../lib/model/causal/version-vector.ts';
import { maxBatchSize } from '../../lib/replication/pipeline/requests/batch.ts';

export interface KnownWrite {
  readonly dot: Dot;
  readonly order: Timestamp;
  readonly expireAtMs: number;
  /** The sibling's order, kind, expiry and value, on which all replicas must agree. */
  readonly content: string;
  readonly text: string;
  /**
   * Ids of the operations that contributed to the value. A new value was written by the last one.
   */
  readonly operations: readonly number[];
  readonly firstSeenAtMs: number;
  /** The coordinator's host, known once the write has been submitted to that host's disk. */
  host: string | undefined;
  /** True if a fallback node coordinated the write and stored it in a hint. */
  madeInHint: boolean;
  claims: VersionVector | undefined;
}

export class KeyHistory {
  readonly writes: KnownWrite[] = [];
  readonly #byDot = new Map<string, KnownWrite>();
  /** Contexts of the DYN.DEL requests sent for this key. */
  readonly removals: VersionVector[] = [];
  /**
   * Deletes whose context is hidden from clients. Each may remove any write made before it ended.
   */
  readonly removers: { readonly endedAtMs: number; readonly state: string }[] = [];
  /** For each uncertain remover that took effect after its reply, the writes that existed then. */
  readonly #lateRemovals = new Map<object, readonly KnownWrite[]>();
  /** The versions that the owners have agreed to purge. */
  purged: VersionVector = [];
  /** When a record or hint of this key was last deleted from any disk. */
  vanishedAtMs = Number.NEGATIVE_INFINITY;

  find(dot: Dot): KnownWrite | undefined {
    return this.#byDot.get(formatDot(dot));
  }

  add(sibling: Sibling, firstSeenAtMs: number): KnownWrite {
    const text = sibling.bytes.toString('latin1');
    const write = {
      dot: sibling.dot,
      order: sibling.order,
      expireAtMs: sibling.expireAtMs,
      content: siblingContent(sibling),
      text,
      operations: operationIdsIn(text),
      firstSeenAtMs,
      host: undefined,
      madeInHint: false,
      claims: undefined,
    };
    this.#byDot.set(formatDot(sibling.dot), write);
    this.writes.push(write);
    return write;
  }

  /** Returns the writes that contain the value of the given operation. */
  writesOf(operation: number): KnownWrite[] {
    return this.writes.filter(({ operations }) => operations.includes(operation));
  }

  /** True if a replica with version vector `vv` may legitimately lack this write's value. */
  isSuperseded(write: KnownWrite, vv: VersionVector): boolean {
    if (this.removals.some((context) => coversDot(context, write.dot))) return true;
    if (this.removers.some(({ endedAtMs }) => write.firstSeenAtMs <= endedAtMs)) return true;
    const isOverwritten = this.writes.some((other) => {
      if (other === write || !coversDot(vv, other.dot)) return false;
      if (precedesInBatch(write, other)) return true;
      return other.claims === undefined || coversDot(other.claims, write.dot);
    });
    return isOverwritten || this.#isRemovedLate(write);
  }

  /** An uncertain write may take effect after its reply, but only once. */
  #isRemovedLate(write: KnownWrite): boolean {
    if ([...this.#lateRemovals.values()].some((removed) => removed.includes(write))) return true;
    const remover = this.removers.find(
      (one) => one.state === 'uncertain' && !this.#lateRemovals.has(one),
    );
    if (remover !== undefined) this.#lateRemovals.set(remover, [...this.writes]);
    return remover !== undefined;
  }

  /** Returns the latest known dot of the same actor that precedes the given dot. */
  previousDot({ actor, timestamp }: Dot): Dot | undefined {
    let latest: Dot | undefined;
    for (const { dot } of this.writes) {
      const earlier = dot.actor === actor && dot.timestamp < timestamp;
      if (earlier && dot.timestamp > (latest?.timestamp ?? 0)) latest = dot;
    }
    return latest;
  }
}

/**
 * A coordinator stores only the last of a batch's writes to a key. The others can still reach an owner
 * afterwards, as copies beyond the majority.
 */
function precedesInBatch(write: KnownWrite, last: KnownWrite): boolean {
  const ticks = last.dot.timestamp - write.dot.timestamp;
  const isSameBatch = write.dot.actor === last.dot.actor && ticks > 0 && ticks < maxBatchSize;
  return isSameBatch && write.host === undefined && write.firstSeenAtMs >= last.firstSeenAtMs;
}

export function siblingContent({ order, kind, expireAtMs, bytes }: Sibling): string {
  return `${order} ${kind} ${expireAtMs} ${bytes.toString('latin1')}`;
}

export function formatDot({ actor, timestamp }: Dot): string {
  return `${actor.toString(36)}.${timestamp}`;
}

/**
 * Extracts operation ids from a value. SET and similar commands write `v12.`; APPEND adds `<34>`.
 */
export function operationIdsIn(text: string): number[] {
  return [...text.matchAll(/v(\d+)\.|<(\d+)>/g)].map((match) => Number(match[1] ?? match[2]));
}
