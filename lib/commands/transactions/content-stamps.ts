/**
 * Lets WATCH ignore the element writes that Redis does not count as modifications, such as adding an
 * existing member or acknowledging a stream entry. These silent writes are stored and replicated
 * like any others, so they advance the collection's version vector, but they keep its content stamp.
 *
 * Stamps exist only in the memory of the node that ran the writes. Elsewhere, a silent write looks
 * like a modification, which can abort a transaction but never lets one commit wrongly (rule: silent
 * writes).
 */

import type { VersionVector } from '../../model/causal/version-vector.ts';
import type { CounterType } from '../../model/counters/amounts.ts';
import type { KeyElements } from '../../replication/transactions/key-elements.ts';

interface Stamp {
  readonly text: string;
  /** A removal learned from a peer can change the size without advancing the vector. */
  readonly size: number;
}

/**
 * Keyed by the identity of `KeyElements.pinSeen`. Every write replaces that vector and a rollback
 * restores it, so stamps need no invalidation or undo.
 */
const stamps = new WeakMap<VersionVector, Stamp>();

function findStamp(elements: KeyElements): string | undefined {
  const stamp = elements.isCached ? stamps.get(elements.seen) : undefined;
  return stamp !== undefined && stamp.size === elements.size ? stamp.text : undefined;
}

/** Returns a token that changes with every element write except silent ones. */
export function issueContentStamp(elements: KeyElements): string {
  const { size } = elements;
  const seen = elements.pinSeen();
  const text =
    findStamp(elements) ?? `${size}/${seen.map(({ actor, timestamp }) => `${actor}.${timestamp}`)}`;
  stamps.set(seen, { text, size });
  return text;
}

/** True if this node has issued a stamp for the collection since its last modification. */
export function mayBeWatched(elements: KeyElements): boolean {
  return findStamp(elements) !== undefined;
}

/**
 * Sets an element, or deletes it if `value` is undefined, without changing the content stamp. Returns
 * the previous value.
 */
export function writeSilently(
  elements: KeyElements,
  name: string,
  value: string | undefined,
  increment?: CounterType,
): string | undefined {
  const text = findStamp(elements);
  const before = value === undefined ? elements.delete(name) : elements.set(name, value, increment);
  if (text !== undefined) stamps.set(elements.pinSeen(), { text, size: elements.size });
  return before;
}
