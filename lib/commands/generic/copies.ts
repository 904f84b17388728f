/**
 * Copies a collection to another key for COPY, RENAME and MOVE. Large collections are written as a
 * snapshot ahead of the commit (commands/collections/filling.ts).
 */
import { andThen, type MaybePromise } from '../../base/later.ts';
import type { Update } from '../../model/strings/update.ts';
import { noExpireCondition } from '../../model/strings/update.ts';
import type { KeyElements } from '../../replication/transactions/key-elements.ts';
import { type DatabaseKey, databaseKeyId } from '../../replication/transactions/unit.ts';
import type { ElementKind } from '../../storage/engine/element-keys.ts';
import { copyNow } from '../collections/elements.ts';
import { mayFill, storeAhead } from '../collections/filling.ts';
import type { Call } from '../core/command.ts';
import { noteWrite, notify } from '../keyspace/key-notes.ts';
import { type KeyEvent, keyEvents } from '../notifications/notifier.ts';
import { refuseApart } from '../transactions/apart.ts';
import { unitOf } from '../transactions/together.ts';

const apart =
  'CROSSSLOT no node owns both keys: to rename or copy a hash, set, sorted set, list ' +
  'or stream, give both keys the same {hash tag}';

export interface Copying {
  readonly from: DatabaseKey;
  readonly to: DatabaseKey;
  readonly kind: ElementKind;
  readonly expireAtMs: number;
  readonly onlyIfFree: boolean;
  readonly events: readonly KeyEvent[];
}

/** Returns false if `onlyIfAbsent` is set and the target exists. */
export function copyElements(call: Call, copying: Copying): MaybePromise<boolean> {
  const { unit } = call;
  if (unit === undefined) return refuseApart(call, [copying.from, copying.to], apart);
  const { from, to, kind, expireAtMs, onlyIfFree, events } = copying;
  const { coordinator } = unit;
  return andThen(coordinator.read(to.db, to.key), (shown) => {
    if (onlyIfFree && shown !== undefined) return false;
    const source = unit.anyElements(from.db, from.key);
    noteWrite(call, to.db, to.key);
    const change = (update: Update): void => void coordinator.update(to.db, to.key, update);
    change({ kind: 'delete' });
    const target = unit.elements(to.db, to.key, kind);
    if (source !== undefined && !copyAhead(call, copying, source, target)) {
      copyNow(call, to, target, source);
    }
    if (expireAtMs !== 0) change({ kind: 'expire', expireAtMs, condition: noExpireCondition });
    notify(call, to.db, to.key, [keyEvents.new, ...events]);
    return true;
  });
}

/** Up to this many elements, a synchronous copy is faster than a second snapshot attempt. */
const quickMax = 10_000;
/**
 * Limits the snapshot attempts when the source changes so fast that each copy is stale before it
 * completes.
 */
const triesMax = 3;

/**
 * A source that the transaction itself created gets fewer attempts. It is usually recreated on
 * every retry, which invalidates the snapshot.
 */
function triesFor({ size, isNewGeneration }: KeyElements): number {
  if (size <= quickMax) return isNewGeneration ? 0 : 1;
  return isNewGeneration ? 1 : triesMax;
}

/**
 * Copies the source as a snapshot without blocking other clients. Returns false if no attempt
 * produced a usable copy.
 */
function copyAhead(
  call: Call,
  { from, to }: Copying,
  source: KeyElements,
  target: KeyElements,
): boolean {
  const unit = unitOf(call);
  const name = `copy of ${databaseKeyId(from.db, from.key)} to ${databaseKeyId(to.db, to.key)}`;
  for (let left = mayFill(call.ports, source.size) ? triesFor(source) : 0; left > 0; left -= 1) {
    const { copy, fill } = unit.memoize(name, async () => {
      const fill = target.newSnapshotId();
      const copy = source.copyFor(target);
      const { destination } = copy.elements;
      await storeAhead(call, to, fill, destination.chunks, copy.elements.run());
      return { copy, fill };
    });
    // Keep the copy open until commit, because the source may change before a retry of the
    // transaction.
    unit.onCommit(() => copy.elements.end());
    if (target.installCopy(copy, fill, source)) return true;
  }
  return false;
}
