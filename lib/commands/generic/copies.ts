/** Collections under another name. Large ones are copied ahead (commands/collections/filling.ts). */
import { after, type Later } from '../../base/later.ts';
import type { Update } from '../../model/strings/update.ts';
import { unconditionally } from '../../model/strings/update.ts';
import type { KeyElements } from '../../replication/transactions/key-elements.ts';
import { type Key, keyText } from '../../replication/transactions/unit.ts';
import type { ElementKind } from '../../storage/engine/element-keys.ts';
import { copyNow } from '../collections/elements.ts';
import { mayFill, storeAhead } from '../collections/filling.ts';
import type { Call } from '../core/command.ts';
import { noteWrite, notify } from '../keyspace/key-notes.ts';
import { type KeyEvent, keyEvents } from '../notifications/notifier.ts';
import { refuseApart } from '../transactions/apart.ts';
import { unitOf } from '../transactions/together.ts';

const apart =
  'CROSSSLOT no node owns both keys: a hash, set, sorted set, list or stream can be renamed or ' +
  'copied where both have one {hash tag} in their names';

export interface Copying {
  readonly from: Key;
  readonly to: Key;
  readonly kind: ElementKind;
  readonly expireAtMs: number;
  readonly onlyIfFree: boolean;
  readonly events: readonly KeyEvent[];
}

/** False: the target had to be free, and is not. */
export function copyElements(call: Call, copying: Copying): Later<boolean> {
  const { unit } = call;
  if (unit === undefined) return refuseApart(call, [copying.from, copying.to], apart);
  const { from, to, kind, expireAtMs, onlyIfFree, events } = copying;
  const { coordinator } = unit;
  return after(coordinator.read(to.db, to.key), (shown) => {
    if (onlyIfFree && shown !== undefined) return false;
    const source = unit.anyElements(from.db, from.key);
    noteWrite(call, to.db, to.key);
    const change = (update: Update): void => void coordinator.update(to.db, to.key, update);
    change({ kind: 'delete' });
    const target = unit.elements(to.db, to.key, kind);
    if (source !== undefined && !copyAhead(call, copying, source, target)) {
      copyNow(call, to, target, source);
    }
    if (expireAtMs !== 0) change({ kind: 'expire', expireAtMs, condition: unconditionally });
    notify(call, to.db, to.key, [keyEvents.new, ...events]);
    return true;
  });
}

/** So many are copied in one turn sooner than a second time ahead. */
const quickMax = 10_000;
/** Where they change so quickly that a copy is old before it is made. */
const triesMax = 3;

/** What the unit has made itself is usually made anew in each run, so no copy ahead fits it. */
function triesFor({ size, isRenewed }: KeyElements): number {
  if (size <= quickMax) return isRenewed ? 0 : 1;
  return isRenewed ? 1 : triesMax;
}

/** False: none of the copies was of use. */
function copyAhead(
  call: Call,
  { from, to }: Copying,
  source: KeyElements,
  target: KeyElements,
): boolean {
  const unit = unitOf(call);
  const name = `copy of ${keyText(from.db, from.key)} to ${keyText(to.db, to.key)}`;
  for (let left = mayFill(call.ports, source.size) ? triesFor(source) : 0; left > 0; left -= 1) {
    const { copy, fill } = unit.keep(name, async () => {
      const fill = target.newFill();
      const copy = source.copyFor(target);
      const { destination } = copy.elements;
      await storeAhead(call, to, fill, destination.crates, copy.elements.make());
      return { copy, fill };
    });
    // The unit may run again, and the source change until then.
    unit.onCommit(() => copy.elements.end());
    if (target.takeCopy(copy, fill, source)) return true;
  }
  return false;
}
