/**
 * Assembles a collection from its snapshot chunks during a load. There is normally one base
 * snapshot (base-snapshots.ts), but several if both sides of a network partition replaced the collection.
 * They are kept separate until all element rows are read, because each row's version vector says
 * which snapshots it supersedes.
 */

import { fromMapKey, mapKey } from '../../../base/bytes.ts';
import { plainSibling, type Record, type Sibling } from '../../../model/causal/record.ts';
import {
  coversDot,
  type Dot,
  emptyVersionVector,
  type VersionVector,
} from '../../../model/causal/version-vector.ts';
import { BulkInsert } from '../../../model/collections/bulk-insert.ts';
import { chunkKind, decodeChunk } from '../../../model/collections/chunks.ts';
import type { Elements } from '../../../model/collections/elements.ts';
import { addsToSnapshot, winningElementSibling } from '../../records/element-values.ts';
import { isActiveMarker } from '../../records/released-markers.ts';

interface LoadedSnapshot {
  readonly dot: Dot;
  readonly kind: number;
  readonly elements: Elements;
  readonly bulk: BulkInsert;
}

/** Number of elements processed between yields. */
const stepElements = 500;

export class BaseSnapshotLoader {
  readonly #newElements: (kind: number) => Elements;
  /** The snapshots being loaded, oldest first. */
  readonly snapshots: LoadedSnapshot[] = [];

  constructor(newElements: (kind: number) => Elements) {
    this.#newElements = newElements;
  }

  get bytes(): number {
    return this.snapshots.reduce((sum, { bulk, elements }) => sum + bulk.bytes + elements.bytes, 0);
  }

  get isFull(): boolean {
    return this.snapshots.some(({ bulk }) => bulk.isFull);
  }

  /** Inserts the elements of the chunks so far. Needed if `isFull`, and before `applyRow`. */
  *flush(): Generator<void> {
    for (const { bulk } of this.snapshots) yield* bulk.flush();
  }

  /** Decodes a chunk into its snapshot, yielding periodically. */
  *loadChunk(dot: Dot, chunk: Buffer): Generator<void> {
    const { bulk } = this.#find(dot) ?? this.#addSnapshot(dot, chunkKind(chunk));
    let count = 0;
    for (const { name, value } of decodeChunk(chunk)) {
      bulk.add(name, value);
      count += 1;
      if (count % stepElements === 0) yield;
    }
    yield;
  }

  #find(dot: Dot): LoadedSnapshot | undefined {
    return this.snapshots.find((snapshot) => snapshot.dot === dot);
  }

  #addSnapshot(dot: Dot, kind: number): LoadedSnapshot {
    const elements = this.#newElements(kind);
    const loaded = { dot, kind, elements, bulk: new BulkInsert(elements) };
    this.snapshots.push(loaded);
    this.snapshots.sort((a, b) => a.dot.timestamp - b.dot.timestamp || a.dot.actor - b.dot.actor);
    return loaded;
  }

  /**
   * Applies an element's own row. It supersedes the element in every snapshot that it has seen or
   * that precedes its override marker, and the latest remaining value wins. A marker that `cleared`
   * covers or has released belongs to an earlier generation of the key. Returns false if no snapshot is
   * of this kind.
   */
  applyRow(
    name: string,
    kind: number,
    { vv, siblings }: Record,
    visible: Sibling | undefined,
    cleared: VersionVector,
  ): boolean {
    const loaded = this.snapshots.filter((snapshot) => snapshot.kind === kind);
    const newest = loaded.at(-1);
    if (newest === undefined) return false;
    const marker = siblings.findLast((sibling) => isActiveMarker(sibling, cleared));
    const overriddenAt = visible === undefined ? (marker?.dot.timestamp ?? 0) : 0;
    for (const { dot, elements } of loaded)
      if (coversDot(vv, dot) || dot.timestamp < overriddenAt) elements.remove(name);
    if (visible === undefined) return true;
    const isNewer = ({ dot, elements }: LoadedSnapshot): boolean =>
      dot.timestamp > visible.order && elements.has(name);
    if (loaded.some(isNewer)) return true;
    const bases = loaded.flatMap(({ dot, elements }) => {
      const value = elements.take(name)?.value;
      const isBase = value !== undefined && addsToSnapshot(visible, dot);
      return isBase ? [plainSibling(dot, fromMapKey(value))] : [];
    });
    newest.elements.put(
      name,
      mapKey((winningElementSibling(emptyVersionVector, [...bases, visible]) ?? visible).bytes),
    );
    return true;
  }
}

/** Copies the elements of a later snapshot over those of `target`, yielding periodically. */
export function* mergeElements(target: Elements, later: Elements): Generator<void> {
  let count = 0;
  for (const { name, value } of later) {
    target.put(name, value);
    count += 1;
    if (count % stepElements === 0) yield;
  }
}
