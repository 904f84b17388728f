/**
 * Reads a node's hints in the order in which they may be delivered.
 *
 * Most hints are independent. The partial hints of one collection are not: no read quorum holds those
 * writes, and a delete that has seen one element supersedes all earlier elements of the same writer.
 * They are delivered together, or in timestamp order if there are many (rule: ordered handoff).
 */

import { ownedCopy } from '../../base/bytes.ts';
import type { Actor } from '../../model/causal/version-vector.ts';
import { parseRecordKey, topLevelKeyId } from '../../storage/records/record-key.ts';
import { maxTimestampInRow } from '../../storage/records/stored-record.ts';
import type { Hint, HintStore } from '../../storage/replica/hint-store.ts';

/** Hints of one key that the receiver must store atomically. */
export type HintBatch = readonly [Hint, ...Hint[]];

interface HintPosition {
  readonly storageKey: Buffer;
  readonly timestamp: number;
  readonly writer: Actor | undefined;
}

type Hints = Pick<HintStore, 'find' | 'page'>;

/** Maximum number of hints in flight per target. */
export const hintsPerStep = 64;

/** Each step has batches that may be sent concurrently, once the previous step is delivered. */
export async function* readHintBatches(
  hints: Hints,
  target: Buffer,
): AsyncGenerator<readonly HintBatch[]> {
  let after: Buffer | undefined;
  for (;;) {
    const page = await hints.page(target, after, hintsPerStep);
    const groups = groupByKey(page);
    // The last key may continue on the next page.
    const isFull = page.length === hintsPerStep;
    const isLarge = isFull && groups.length === 1;
    if (isFull && !isLarge) groups.pop();
    const last = groups.at(-1);
    if (last === undefined) return;
    after = last.at(-1)?.recordKey.storageKey;
    if (isLarge && last.some(isPartial)) after = yield* readInTimestampOrder(hints, target, last);
    else yield groups.flatMap((group) => (group.some(isPartial) ? [group] : group.map(alone)));
  }
}

/** Yields all hints of the key that starts with `firstPage`, and returns its last storage key. */
async function* readInTimestampOrder(
  hints: Hints,
  target: Buffer,
  firstPage: HintBatch,
): AsyncGenerator<readonly HintBatch[], Buffer | undefined> {
  const id = topLevelKeyId(firstPage[0].recordKey);
  const entries: HintPosition[] = [];
  for (let page: readonly Hint[] = firstPage; page.length > 0;) {
    for (const { recordKey, record, row } of page) {
      // The metadata goes first, because it determines whether the elements have expired.
      const timestamp = recordKey.isElement ? maxTimestampInRow(row) : 0;
      const writer = record.vv.find((dot) => dot.timestamp === timestamp)?.actor;
      entries.push({ storageKey: ownedCopy(recordKey.storageKey), timestamp, writer });
    }
    const next = await hints.page(target, entries.at(-1)?.storageKey, hintsPerStep);
    page = next.filter(({ recordKey }) => topLevelKeyId(recordKey) === id);
  }
  const lastKey = entries.at(-1)?.storageKey;
  const ordered = inDeliveryOrder(entries);
  for (let at = 0; at < ordered.length; at += hintsPerStep) {
    const found = await Promise.all(
      ordered
        .slice(at, at + hintsPerStep)
        .map(({ storageKey }) => hints.find(target, parseRecordKey(storageKey))),
    );
    yield groupByKey(found.filter((hint) => hint !== undefined));
  }
  return lastKey;
}

/**
 * Each writer's first element goes with the metadata, whose resolution must know all the writers to
 * supersede the elements that follow (provisional-metadata.ts).
 */
function inDeliveryOrder(entries: readonly HintPosition[]): readonly HintPosition[] {
  const firsts = new Map<Actor | undefined, HintPosition>();
  const others: HintPosition[] = [];
  for (const entry of entries.toSorted((a, b) => a.timestamp - b.timestamp)) {
    if (firsts.has(entry.writer)) others.push(entry);
    else firsts.set(entry.writer, entry);
  }
  return [...firsts.values(), ...others];
}

function groupByKey(page: readonly Hint[]): HintBatch[] {
  const groups: [Hint, ...Hint[]][] = [];
  for (const hint of page) {
    const last = groups.at(-1);
    if (last && topLevelKeyId(last[0].recordKey) === topLevelKeyId(hint.recordKey)) last.push(hint);
    else groups.push([hint]);
  }
  return groups;
}

function isPartial({ kind }: Hint): boolean {
  return kind === 'partial';
}

function alone(hint: Hint): HintBatch {
  return [hint];
}
