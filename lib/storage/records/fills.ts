/**
 * A fill is a set of crates (model/collections/crates.ts) that make up a collection together. They are
 * written ahead, in as many steps as it takes, and count once the record of their key names them.
 * So a collection of any size is replaced by one small write.
 *
 * A fill is named by the dot of all its crates. Its actor is none that writes elements: what has
 * been seen of those says nothing about crates that do not count yet.
 *
 *   value of a key with elements = kind u8 | dot of each fill
 */
import { type Record, siblingKind } from '../../model/causal/record.ts';
import { dotBytes, readDot, writeDots } from '../../model/causal/record-codec.ts';
import {
  type Actor,
  compareDots,
  covered,
  type Dot,
  makeVersionVector,
  nothingSeen,
  type VersionVector,
} from '../../model/causal/version-vector.ts';
import { fillOf } from '../engine/element-keys.ts';

export function collectionValue(kind: number, fills: readonly Dot[]): Buffer {
  const value = Buffer.allocUnsafeSlow(1 + fills.length * dotBytes);
  value[0] = kind;
  writeDots(value, fills, 1);
  return value;
}

/** The fills of a key that count. Two sides of a split may each have named one. */
export function fillsIn({ vv, siblings }: Record): VersionVector {
  const fills: Dot[] = [];
  for (const { kind, bytes } of siblings) {
    if (kind !== siblingKind.collection) continue;
    for (let at = 1; at < bytes.length; at += dotBytes) fills.push(readDot(bytes, at));
  }
  if (fills.length === 0) return nothingSeen;
  return makeVersionVector(fills.filter((fill) => !covered(vv, fill)));
}

/** Whether the crate with this storage key is of one of these fills. */
export function isNamed(fills: VersionVector, crateKey: Buffer, headBytes?: number): boolean {
  if (fills.length === 0) return false;
  const fill = fillOf(crateKey, headBytes);
  return fills.some((one) => compareDots(one, fill) === 0);
}

/** The actor of the fills of a node whose elements have this one. */
export function fillActor(elements: Actor): Actor {
  return elements % 2 === 0 ? elements + 1 : elements - 1;
}
