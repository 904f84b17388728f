/**
 * Assembles a collection from its snapshot chunks during a load. There is normally one base
 * snapshot (fills.ts), but several if both sides of a network partition replaced the collection.
 * They are kept separate until all element rows are read, because each row's version vector says
 * which snapshots it supersedes.
 */
import { mapKey } from '../../../base/bytes.ts';
import type { Sibling } from '../../../model/causal/record.ts';
import { coversDot, type Dot, type VersionVector } from '../../../model/causal/version-vector.ts';
import { chunkKind, decodeChunk } from '../../../model/collections/crates.ts';
import type { Elements } from '../../../model/collections/elements.ts';

interface Opened {
  readonly fill: Dot;
  readonly kind: number;
  readonly elements: Elements;
}

/** Number of elements processed between yields. */
const stepElements = 500;

export class OpenedFills {
  readonly #newElements: () => Elements;
  /** The snapshots being loaded, oldest first. */
  readonly #opened: Opened[] = [];

  constructor(newElements: () => Elements) {
    this.#newElements = newElements;
  }

  get bytes(): number {
    return this.#opened.reduce((sum, { elements }) => sum + elements.bytes, 0);
  }

  /** Decodes a chunk into its snapshot, yielding periodically. */
  *open(fill: Dot, crate: Buffer): Generator<void> {
    const { elements } = this.#find(fill) ?? this.#begin(fill, chunkKind(crate));
    let count = 0;
    for (const { name, value } of decodeChunk(crate)) {
      elements.add(name, value);
      count += 1;
      if (count % stepElements === 0) yield;
    }
    yield;
  }

  #find(fill: Dot): Opened | undefined {
    return this.#opened.find((one) => one.fill === fill);
  }

  #begin(fill: Dot, kind: number): Opened {
    const opened = { fill, kind, elements: this.#newElements() };
    this.#opened.push(opened);
    this.#opened.sort((a, b) => a.fill.stamp - b.fill.stamp || a.fill.actor - b.fill.actor);
    return opened;
  }

  /**
   * Applies an element's own row. It supersedes the element in every snapshot that `seen` covers,
   * and the latest remaining value wins. Returns false if no snapshot is of this kind.
   */
  read(name: string, kind: number, seen: VersionVector, shown: Sibling | undefined): boolean {
    const opened = this.#opened.filter((one) => one.kind === kind);
    const newest = opened.at(-1);
    if (newest === undefined) return false;
    for (const { fill, elements } of opened) if (coversDot(seen, fill)) elements.delete(name);
    if (shown === undefined) return true;
    const isLater = ({ fill, elements }: Opened): boolean =>
      fill.stamp > shown.order && elements.has(name);
    if (opened.some(isLater)) return true;
    for (const { elements } of opened) elements.delete(name);
    newest.elements.add(name, mapKey(shown.bytes));
    return true;
  }

  /** Merges all snapshots into `kinds`, yielding periodically. */
  *end(kinds: Map<number, Elements>): Generator<void> {
    for (const { kind, elements } of this.#opened) {
      const earlier = kinds.get(kind);
      if (earlier === undefined) kinds.set(kind, elements);
      else {
        let count = 0;
        for (const { name, value } of elements) {
          earlier.set(name, value);
          count += 1;
          if (count % stepElements === 0) yield;
        }
      }
    }
  }
}
