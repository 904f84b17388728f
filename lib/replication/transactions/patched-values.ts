/**
 * Applies partial string updates in place within a transaction. The first update copies the value
 * and later ones modify that copy, so a thousand SETBITs cost about the memory and time of one.
 */
import { allocPooled, copyInto, pooledCopy, view } from '../../base/bytes.ts';
import { type Sibling, siblingKind } from '../../model/causal/record.ts';
import type { ApplyLimits } from '../../model/strings/apply-update.ts';
import type { Update } from '../../model/strings/update.ts';

/** Overwrites `old` with `bytes`, starting at `offset`. */
export interface StringPatch {
  readonly old: Buffer;
  readonly offset: number;
  readonly bytes: Buffer;
}

/**
 * Converts an append or range update to a patch. Returns undefined for other updates, a key that is
 * not a string, an empty patch, or a result that would be too large.
 */
export function toStringPatch(
  update: Update,
  key: { readonly visibleSibling: Sibling | undefined },
  { maxStringBytes }: ApplyLimits,
): StringPatch | undefined {
  if (update.kind !== 'append' && update.kind !== 'set-range') return undefined;
  const { visibleSibling } = key;
  if (visibleSibling?.kind !== siblingKind.value || update.bytes.length === 0) return undefined;
  const { bytes } = update;
  const old = visibleSibling.bytes;
  const offset = update.kind === 'append' ? old.length : update.offset;
  const fits = offset + bytes.length <= Math.max(maxStringBytes, old.length);
  return fits ? { old, offset, bytes } : undefined;
}

export interface PatchResult {
  readonly value: Buffer;
  /** Restores the previous value. Patches must be undone in reverse order. */
  undo(): void;
}

export class PatchedValues {
  /** The backing buffer of each patched value, which starts at offset 0 in it. */
  readonly #spaces = new Map<Buffer, Buffer>();

  /** True if a later patch may modify `value`, so that a reader must copy it to retain it. */
  has(value: Buffer): boolean {
    return this.#spaces.has(value);
  }

  /** Applies a patch, padding the value with zeros if it is too short. */
  patch({ old, offset, bytes }: StringPatch): PatchResult {
    const end = offset + bytes.length;
    const length = Math.max(old.length, end);
    const space = this.#spaceOf(old, length);
    const replaced = pooledCopy(old, Math.min(offset, old.length), Math.min(end, old.length));
    if (offset > old.length) space.fill(0, old.length, offset);
    copyInto(space, offset, bytes);
    const value = view(space, 0, length);
    this.#spaces.set(value, space);
    return { value, undo: () => copyInto(space, offset, replaced) };
  }

  /**
   * Returns a backing buffer of at least `length`. Capacity doubles after the first copy, to
   * amortize appends.
   */
  #spaceOf(old: Buffer, length: number): Buffer {
    const own = this.#spaces.get(old);
    if (own !== undefined && length <= own.length) return own;
    const space = allocPooled(own === undefined ? length : Math.max(length, 2 * old.length));
    copyInto(space, 0, old);
    return space;
  }
}
