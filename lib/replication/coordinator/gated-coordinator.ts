/**
 * Wraps a coordinator with slot locks to implement `exclusive`. While the body runs, all other
 * operations on the same slots wait. The locks are held until the body's operations have executed,
 * which takes one tick if their records are cached and includes the reads otherwise.
 */
import { own } from '../../base/bytes.ts';
import type { Later } from '../../base/later.ts';
import type { Record } from '../../model/causal/record.ts';
import type { VersionVector } from '../../model/causal/version-vector.ts';
import { slotOf } from '../../model/ring/slots.ts';
import type { Update, Visible } from '../../model/strings/update.ts';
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
  settled(db: number, keys: readonly Buffer[]): Later<void>;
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
    body: (inside: Coordinator) => Later<T>,
  ): Later<T> {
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

  read(db: number, key: Buffer, options?: PlainReadOptions): Later<Visible | undefined> {
    if (this.#gates.areOpen) return this.#inside.read(db, key, options);
    const kept = own(key);
    return this.#gates.pass(slotOf(kept), () => this.#inside.read(db, kept, options));
  }

  readRecord(db: number, key: Buffer, options?: ReadOptions): Later<Record | undefined> {
    if (this.#gates.areOpen) return this.#inside.readRecord(db, key, options);
    const kept = own(key);
    return this.#gates.pass(slotOf(kept), () => this.#inside.readRecord(db, kept, options));
  }

  update(db: number, key: Buffer, update: Update, options?: WriteOptions): Later<UpdateResult> {
    if (this.#gates.areOpen) return this.#inside.update(db, key, update, options);
    const kept = own(key);
    const change = ownUpdate(update);
    return this.#gates.pass(slotOf(kept), () => this.#inside.update(db, kept, change, options));
  }

  put(db: number, key: Buffer, request: PutRequest): Later<VersionVector> {
    if (this.#gates.areOpen) return this.#inside.put(db, key, request);
    const kept = own(key);
    const asked = ownRequest(request);
    return this.#gates.pass(slotOf(kept), () => this.#inside.put(db, kept, asked));
  }

  scan(db: number, cursor: bigint, count: number, extent?: Extent): Later<Page> {
    return this.#gates.passAll(() => this.#inside.scan(db, cursor, count, extent));
  }

  randomKey(db: number): Later<Buffer | undefined> {
    return this.#gates.passAll(() => this.#inside.randomKey(db));
  }

  counts(db: number, extent?: Extent): Later<DatabaseCounts> {
    return this.#inside.counts(db, extent);
  }

  flush(dbs: readonly number[]): Later<void> {
    return this.#gates.passAll(() => this.#inside.flush(dbs));
  }

  coordinatorOf(db: number, keys: readonly Buffer[]): KeysCoordinator {
    return this.#inside.coordinatorOf(db, keys);
  }

  holders(db: number, key: Buffer, w: number): Later<number> {
    return this.#inside.holders(db, key, w);
  }

  holdersOfSlots(slots: readonly number[], w: number): Later<readonly number[]> {
    return this.#inside.holdersOfSlots(slots, w);
  }

  owners(db: number, key: Buffer): readonly string[] {
    return this.#inside.owners(db, key);
  }

  ownPlace(db: number, key: Buffer): number {
    return this.#inside.ownPlace(db, key);
  }

  explain(db: number, key: Buffer, element?: Element): Later<Explanation> {
    return this.#inside.explain(db, key, element);
  }
}
