/** Connects the pages of a collection in memory to its page file: reads and checkpoints. */
import { CodecError } from '../../../base/byte-reader.ts';
import { notLoaded, StoreError } from '../../../base/errors.ts';
import { noop } from '../../../base/maybe-promise.ts';
import type { Timestamp } from '../../../model/causal/hybrid-clock.ts';
import { emptyRecord } from '../../../model/causal/record.ts';
import type { VersionVector } from '../../../model/causal/version-vector.ts';
import { withoutFlushed } from '../../../model/causal/visibility.ts';
import type { Elements } from '../../../model/collections/elements.ts';
import type { PagedStore } from '../../../model/collections/paged-store.ts';
import { Page, type TreeFormat } from '../../../model/collections/pages/page.ts';
import type { PageCache } from '../../../model/collections/pages/page-cache.ts';
import type { PageSource } from '../../../model/collections/pages/pager.ts';
import type { StoreChange } from '../../engine/batch-row.ts';
import { type ElementKind, elementKindOf } from '../../engine/element-keys.ts';
import type { Store } from '../../engine/store.ts';
import { visibleElementValue } from '../../records/element-values.ts';
import { withPacked } from '../../records/packed-elements.ts';
import { noPacks, type Pack } from '../../records/packs.ts';
import { copyRecordKey, elementRecordKey, type RecordKey } from '../../records/record-key.ts';
import { readRecord } from '../../records/stored-record.ts';
import type { IndexDirectory, Publication } from './index-directory.ts';
import { type PageFile, type PageFiles, readRowNow } from './page-files.ts';

/** Determines which value of an element's row is visible. */
export interface Visibility {
  readonly cleared: VersionVector;
  readonly flushTimestamp: Timestamp;
  readonly packs: readonly Pack[];
}

/** The collection to which an index belongs (collections/collection.ts). */
export interface IndexOwner extends Visibility {
  readonly seen: VersionVector;
  readonly snapshots: VersionVector;
  /** True while it has changes whose rows have not been submitted. */
  readonly hasUnwrittenChanges: boolean;
  /** True if one index describes the whole collection. */
  readonly isIndexable: boolean;
  isStale: boolean;
  holds(elements: Elements): boolean;
}

export interface OpenIndexDeps {
  readonly store: Store;
  readonly cache: PageCache;
  readonly directory: IndexDirectory;
  readonly files: PageFiles;
  /** Returns an element's latest row, an empty buffer if it is absent, or undefined on failure. */
  readRow(element: RecordKey): Buffer | undefined;
  /** Called when the pages can no longer be used. `damage` is set if they are to blame. */
  onFailure(index: OpenIndex, damage: Error | undefined): void;
}

export interface IndexTarget {
  readonly meta: RecordKey;
  readonly kind: number;
  readonly elements: Elements;
  /** Undefined for a copy that no collection has adopted yet. */
  readonly owner: IndexOwner | undefined;
}

/** A checkpoint encodes this much at a time. */
const sliceBytes = 256 * 1024;

export class OpenIndex implements PageSource {
  readonly meta: RecordKey;
  readonly kind: number;
  readonly elements: Elements;
  readonly paged: PagedStore;
  readonly file: PageFile;
  owner: IndexOwner | undefined;
  /** The running checkpoint. It never rejects. */
  running: Promise<void> | undefined;
  /** The number of open snapshots, which need the frozen pages. */
  snapshots = 0;
  readonly #deps: OpenIndexDeps;
  #visibility: Visibility;
  /** Pages that were written after the last header, so that only this object refers to them. */
  readonly #unpublished = new Set<number>();
  /** Unused pages that the stored header still refers to. */
  #superseded: number[] = [];

  constructor(deps: OpenIndexDeps, target: IndexTarget, file: PageFile) {
    const { elements, owner } = target;
    this.#deps = deps;
    this.meta = copyRecordKey(target.meta);
    this.kind = target.kind;
    this.elements = elements;
    this.paged = elements.paged as PagedStore;
    this.owner = owner;
    this.file = file;
    this.#visibility = {
      cleared: owner?.cleared ?? [],
      flushTimestamp: owner?.flushTimestamp ?? 0,
      packs: owner?.packs ?? noPacks,
    };
    deps.files.acquire(file);
    this.paged.pager.attach(this, deps.cache);
  }

  /** True if the stored header describes the current pages. */
  get isPublished(): boolean {
    const hasChanges =
      this.paged.pager.hasChanges || this.#unpublished.size + this.#superseded.length > 0;
    return this.isListed && !hasChanges && this.running === undefined;
  }

  get isListed(): boolean {
    return this.#deps.directory.get(this.meta)?.file === this.file;
  }

  /** A transaction that has deleted the key can still read the elements that it had. */
  get visibility(): Visibility {
    const { owner } = this;
    if (owner?.holds(this.elements) && owner.cleared !== this.#visibility.cleared)
      this.#visibility = {
        cleared: owner.cleared,
        flushTimestamp: owner.flushTimestamp,
        packs: owner.packs,
      };
    return this.#visibility;
  }

  allocate(): number {
    return this.file.nextPage++;
  }

  get(id: number, format: TreeFormat): Page {
    return this.#orFail(() => Page.decode(id, format, this.#deps.files.read(this.file, id)));
  }

  readValue(name: string): string {
    return this.#orFail(() => visibleValueIn(this.readRow(name), this.visibility, this.kind, name));
  }

  /** Returns the element's latest row, or an empty buffer. Throws like `PageFiles.read`. */
  readRow(name: string): Buffer | undefined {
    const element = elementRecordKey(this.meta, elementKindOf(this.kind) as ElementKind, name);
    return this.#deps.readRow(element) ?? readRowNow(this.#deps.store, element.storageKey);
  }

  #orFail<T>(read: () => T): T {
    try {
      return read();
    } catch (error) {
      const isDamage = error instanceof StoreError || error instanceof CodecError;
      if (!isDamage && error !== notLoaded) throw error;
      this.#deps.onFailure(this, isDamage ? error : undefined);
      throw notLoaded;
    }
  }

  /**
   * Freezes the pages and writes them. With `owner`, which must have no unwritten changes, they then
   * become the key's index. Otherwise this only makes them evictable.
   */
  checkpoint(owner: IndexOwner | undefined): Promise<void> {
    const { unwritten, freed } = this.paged.pager.takeFrozen();
    const { state } = this.paged;
    const publication =
      owner &&
      this.#deps.directory.beginCheckpoint(this.meta, this.file, {
        ...state,
        kind: this.kind,
        flushTimestamp: owner.flushTimestamp,
        seen: owner.seen,
        cleared: owner.cleared,
        snapshots: owner.snapshots,
      });
    this.file.storedBytes = state.storedBytes;
    this.running = this.#write(unwritten, freed, publication)
      .catch((error: unknown) => {
        if (!(error instanceof StoreError)) throw error;
        this.#deps.onFailure(this, undefined);
      })
      .finally(() => {
        this.running = undefined;
      });
    if (publication !== undefined) this.file.publishing = this.running;
    return this.running;
  }

  async #write(
    pages: readonly Page[],
    freed: readonly number[],
    publication: Publication | undefined,
  ): Promise<void> {
    const { directory, store } = this.#deps;
    await this.#writePages(pages);
    const unused: number[] = [];
    for (const id of freed) (this.#unpublished.delete(id) ? unused : this.#superseded).push(id);
    const deletes = this.file.retire(unused);
    // The header must also follow the rows that it describes.
    await store.write(deletes);
    if (publication === undefined || !(await directory.publish(publication, this.#superseded)))
      return;
    this.#superseded = [];
    this.#unpublished.clear();
  }

  async #writePages(pages: readonly Page[]): Promise<void> {
    const { cache, files, store } = this.#deps;
    const commits: PromiseLike<void>[] = [];
    for (let at = 0; at < pages.length;) {
      const first = at;
      const changes: StoreChange[] = [];
      for (let bytes = 0; at < pages.length && bytes < sliceBytes; at += 1) {
        const page = pages[at] as Page;
        bytes += page.textBytes + page.length;
        changes.push(files.encodePage(this.file, page.id, page.encode()));
        this.#unpublished.add(page.id);
      }
      const slice = pages.slice(first, at);
      const committed = store.write(changes).then(() => {
        for (const page of slice) this.paged.pager.markWritten(page);
      });
      // Clients that change pages faster than they are written then wait behind the checkpoint.
      if (cache.isOverfull) commits.push(committed);
      else await committed;
    }
    await Promise.all(commits);
  }

  /** Must not be called while a checkpoint is running or a snapshot is open. */
  close(): void {
    const { files, store } = this.#deps;
    this.paged.pager.close();
    const deletes = this.file.users > 1 ? this.file.retire(this.#unpublished) : [];
    if (deletes.length > 0) store.write(deletes).listen(noop, noop);
    files.release(this.file);
  }
}

/** Throws `corrupt` if the row has no visible value, although the index lists the element. */
export function visibleValueIn(
  row: Buffer | undefined,
  { cleared, flushTimestamp, packs }: Visibility,
  kind: number,
  name: string,
): string {
  const own = row?.length ? withoutFlushed(readRecord(row), flushTimestamp) : emptyRecord;
  const value = visibleElementValue(cleared, withPacked(own, packs, kind, name));
  if (value === undefined) throw new StoreError('corrupt', 'an indexed element is missing');
  return value;
}
