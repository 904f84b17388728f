/**
 * Wraps a coordinator with slot locks to implement `exclusive`. While the body runs, all other
 * operations on the same slots wait. The locks are held until the body's operations have executed,
 * which takes one tick if their records are cached and includes the reads otherwise.
 */
import { ownedCopy } from '../../base/bytes.ts';
import type { MaybePromise } from '../../base/later.ts';
import type { Record } from '../../model/causal/record.ts';
import type { VersionVector } from '../../model/causal/version-vector.ts';
import { slotOf } from '../../model/ring/slots.ts';
import type { Update, VisibleValue } from '../../model/strings/update.ts';
import type { Element } from '../../storage/engine/element-keys.ts';
import { ownRequest, ownUpdate } from './common/borrowed.ts';
import type {
  Coordinator,
  DatabaseCounts,
  Explanation,
  Extent,
  KeysCoordinator,
  Page,
  PlainReadOptions,
  PutRequest,
  ReadOptions,
  UpdateResult,
  WriteOptions,
} from './common/coordinator.ts';
import type { Gates } from './common/gates.ts';

export interface Gated {
  readonly inside: Coordinator;
  /** The coordinator that `exclusive` passes to its body. */
  readonly batched: Coordinator;
  /** Resolves once every started operation on these keys has read its record. */
  settled(db: number, keys: readonly Buffer[]): MaybePromise<void>;
}

export class GatedCoordinator implements Coordinator {
  readonly #gates: Gates;
  #gated: Gated;
  #inside: Coordinator;

  /** Operations forwarded by peers must use the same `locks`. */
  constructor(gates: Gates, gated: Gated) {
    this.#gates = gates;
    this.#gated = gated;
    this.#inside = gated.inside;
  }

  /** Replaces the underlying coordinator for subsequent operations. */
  turnTo(gated: Gated): void {
    this.#gated = gated;
    this.#inside = gated.inside;
  }

  exclusive<T>(
    db: number,
    keys: readonly Buffer[],
    body: (inside: Coordinator) => MaybePromise<T>,
  ): MaybePromise<T> {
    return this.#gates.hold(keys.map(slotOf), async () => {
      const { batched, settled } = this.#gated;
      await settled(db, keys);
      const outcome = await body(batched);
      await settled(db, keys);
      return outcome;
    });
  }

  quorum(db: number): { readonly n: number; readonly r: number; readonly w: number } {
    return this.#inside.quorum(db);
  }

  read(
    db: number,
    key: Buffer,
    options?: PlainReadOptions,
  ): MaybePromise<VisibleValue | undefined> {
    if (this.#gates.areOpen) return this.#inside.read(db, key, options);
    const kept = ownedCopy(key);
    return this.#gates.pass(slotOf(kept), () => this.#inside.read(db, kept, options));
  }

  readRecord(db: number, key: Buffer, options?: ReadOptions): MaybePromise<Record | undefined> {
    if (this.#gates.areOpen) return this.#inside.readRecord(db, key, options);
    const kept = ownedCopy(key);
    return this.#gates.pass(slotOf(kept), () => this.#inside.readRecord(db, kept, options));
  }

  update(
    db: number,
    key: Buffer,
    update: Update,
    options?: WriteOptions,
  ): MaybePromise<UpdateResult> {
    if (this.#gates.areOpen) return this.#inside.update(db, key, update, options);
    const kept = ownedCopy(key);
    const change = ownUpdate(update);
    return this.#gates.pass(slotOf(kept), () => this.#inside.update(db, kept, change, options));
  }

  put(db: number, key: Buffer, request: PutRequest): MaybePromise<VersionVector> {
    if (this.#gates.areOpen) return this.#inside.put(db, key, request);
    const kept = ownedCopy(key);
    const asked = ownRequest(request);
    return this.#gates.pass(slotOf(kept), () => this.#inside.put(db, kept, asked));
  }

  scan(db: number, cursor: bigint, count: number, extent?: Extent): MaybePromise<Page> {
    return this.#gates.passAll(() => this.#inside.scan(db, cursor, count, extent));
  }

  randomKey(db: number): MaybePromise<Buffer | undefined> {
    return this.#gates.passAll(() => this.#inside.randomKey(db));
  }

  counts(db: number, extent?: Extent): MaybePromise<DatabaseCounts> {
    return this.#inside.counts(db, extent);
  }

  flush(dbs: readonly number[]): MaybePromise<void> {
    return this.#gates.passAll(() => this.#inside.flush(dbs));
  }

  coordinatorOf(db: number, keys: readonly Buffer[]): KeysCoordinator {
    return this.#inside.coordinatorOf(db, keys);
  }

  holders(db: number, key: Buffer, w: number): MaybePromise<number> {
    return this.#inside.holders(db, key, w);
  }

  holdersOfSlots(slots: readonly number[], w: number): MaybePromise<readonly number[]> {
    return this.#inside.holdersOfSlots(slots, w);
  }

  owners(db: number, key: Buffer): readonly string[] {
    return this.#inside.owners(db, key);
  }

  ownPlace(db: number, key: Buffer): number {
    return this.#inside.ownPlace(db, key);
  }

  explain(db: number, key: Buffer, element?: Element): MaybePromise<Explanation> {
    return this.#inside.explain(db, key, element);
  }
}
