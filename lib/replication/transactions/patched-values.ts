/**
 * The strings of which a unit of work changes parts. The first change copies the value, and later
 * ones are made in that copy: a transaction of a thousand SETBITs takes the memory and the time of
 * one.
 */
import { copied, copyInto, room, view } from '../../base/bytes.ts';
import { type Sibling, siblingKind } from '../../model/causal/record.ts';
import type { ApplyLimits } from '../../model/strings/apply.ts';
import type { Update } from '../../model/strings/update.ts';

/** These bytes take the place of those in `old` from `offset` on. */
export interface Patch {
  readonly old: Buffer;
  readonly offset: number;
  readonly bytes: Buffer;
}

/** undefined: the update is of another kind, finds no string, changes nothing or is refused. */
export function patchOf(
  update: Update,
  key: { readonly shown: Sibling | undefined },
  { stringBytesMax }: ApplyLimits,
): Patch | undefined {
  if (update.kind !== 'append' && update.kind !== 'set-range') return undefined;
  const { shown } = key;
  if (shown?.kind !== siblingKind.value || update.bytes.length === 0) return undefined;
  const { bytes } = update;
  const old = shown.bytes;
  const offset = update.kind === 'append' ? old.length : update.offset;
  const fits = offset + bytes.length <= Math.max(stringBytesMax, old.length);
  return fits ? { old, offset, bytes } : undefined;
}

export interface Patched {
  readonly value: Buffer;
  /** Makes the value before it whole again. Later patches are undone first. */
  undo(): void;
}

export class PatchedValues {
  /** The memory at whose beginning each value lies. */
  readonly #spaces = new Map<Buffer, Buffer>();

  /** Whether a later patch may change these bytes, so that a reader has to copy what it keeps. */
  has(value: Buffer): boolean {
    return this.#spaces.has(value);
  }

  /** A value that is too short is filled up with zeros. */
  patch({ old, offset, bytes }: Patch): Patched {
    const end = offset + bytes.length;
    const length = Math.max(old.length, end);
    const space = this.#spaceOf(old, length);
    const replaced = copied(old, Math.min(offset, old.length), Math.min(end, old.length));
    if (offset > old.length) space.fill(0, old.length, offset);
    copyInto(space, offset, bytes);
    const value = view(space, 0, length);
    this.#spaces.set(value, space);
    return { value, undo: () => copyInto(space, offset, replaced) };
  }

  /** A value that has grown once gets room to double, so that appending copies it seldom. */
  #spaceOf(old: Buffer, length: number): Buffer {
    const own = this.#spaces.get(old);
    if (own !== undefined && length <= own.length) return own;
    const space = room(own === undefined ? length : Math.max(length, 2 * old.length));
    copyInto(space, 0, old);
    return space;
  }
}
