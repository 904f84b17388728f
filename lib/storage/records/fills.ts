/**
 * A base snapshot stores a whole collection as a set of chunks (model/collections/crates.ts). The
 * chunks are written in advance, in any number of batches, and take effect once the collection's
 * metadata record references them. One small write thus replaces a collection of any size.
 *
 * A snapshot is identified by the dot that all its chunks share. It uses a different actor from
 * element writes, so a version vector of elements never covers chunks that are not referenced yet.
 *
 *   value of a metadata record = kind u8 | dot of each snapshot
 */
import { type Record, siblingKind } from '../../model/causal/record.ts';
import { dotBytes, readDot, writeDots } from '../../model/causal/record-codec.ts';
import {
  type Actor,
  compareDots,
  coversDot,
  type Dot,
  emptyVersionVector,
  makeVersionVector,
  type VersionVector,
} from '../../model/causal/version-vector.ts';
import { fillOf } from '../engine/element-keys.ts';

export function collectionValue(kind: number, fills: readonly Dot[]): Buffer {
  const value = Buffer.allocUnsafeSlow(1 + fills.length * dotBytes);
  value[0] = kind;
  writeDots(value, fills, 1);
  return value;
}

/**
 * Returns the dots of a collection's active base snapshots. There can be several if both sides of a
 * network partition wrote one.
 */
export function fillsIn({ vv, siblings }: Record): VersionVector {
  const fills: Dot[] = [];
  for (const { kind, bytes } of siblings) {
    if (kind !== siblingKind.collection) continue;
    for (let at = 1; at < bytes.length; at += dotBytes) fills.push(readDot(bytes, at));
  }
  if (fills.length === 0) return emptyVersionVector;
  return makeVersionVector(fills.filter((fill) => !coversDot(vv, fill)));
}

/** True if the chunk with this storage key belongs to one of the snapshots. */
export function isNamed(fills: VersionVector, crateKey: Buffer, headBytes?: number): boolean {
  if (fills.length === 0) return false;
  const fill = fillOf(crateKey, headBytes);
  return fills.some((one) => compareDots(one, fill) === 0);
}

/** Derives a node's snapshot actor from its element actor. */
export function fillActor(elements: Actor): Actor {
  return elements % 2 === 0 ? elements + 1 : elements - 1;
}
