/**
 * A copy-on-write B+tree whose branches count the elements below each child, so that access by key
 * and by rank both take logarithmic time.
 */
import type { Page, PageValue, TreeFormat } from './page.ts';
import type { Pager } from './pager.ts';
import { childFor, isKeyAt, lowerBound, TreeReader, type TreeRoot } from './tree-reader.ts';

export interface PageSize {
  /** A page is split once it has more entries, or more bytes of names and values. */
  readonly maxPageEntries: number;
  readonly maxPageBytes: number;
}

/** Both halves of a split branch need two children, however long their names are. */
const minBranchSplit = 4;
/** A page that is at most this full is merged with a neighbour, if the result leaves some space. */
const sparseShare = 1 / 4;
const mergedShare = 3 / 4;

export class CountedTree extends TreeReader {
  readonly #pager: Pager;
  readonly #limits: PageSize;
  /** The pages from the root to a leaf, and the position in each. Set by `#descend`. */
  readonly #path: Page[] = [];
  readonly #positions: number[] = [];

  constructor(pager: Pager, format: TreeFormat, limits: PageSize, root: TreeRoot) {
    super(pager, format, root);
    this.#pager = pager;
    this.#limits = limits;
  }

  /** Adds or replaces an entry, and returns its previous value. */
  put(name: string, value: string): PageValue | undefined {
    const prefix = this.format.prefixOf(name, value);
    if (this.root === 0) this.root = this.#pager.create(this.format, false).id;
    const depth = this.#descend(prefix, name, value);
    const at = this.#positions[depth] as number;
    const found = this.#path[depth] as Page;
    const before = isKeyAt(found, at, prefix, name, value) ? found.values[at] : undefined;
    if (before === value) return before;
    if (before === undefined) this.onAdd?.({ name, value });
    const leaf = this.#preparePath(depth, before === undefined ? 1 : 0);
    if (before === undefined) leaf.insert(at, prefix, name, value);
    else leaf.replace(at, prefix, leaf.names[at] as string, value);
    this.#pager.resized(leaf);
    for (let level = depth; level >= 0 && this.#splitIfFull(level); level -= 1);
    return before;
  }

  /** Removes an entry and returns its value. `value` is needed only if the tree compares values. */
  remove(name: string, value = ''): PageValue | undefined {
    if (this.root === 0) return undefined;
    const prefix = this.format.prefixOf(name, value);
    const depth = this.#descend(prefix, name, value);
    const at = this.#positions[depth] as number;
    if (!isKeyAt(this.#path[depth] as Page, at, prefix, name, value)) return undefined;
    const leaf = this.#preparePath(depth, -1);
    const before = leaf.values[at];
    leaf.remove(at);
    this.#pager.resized(leaf);
    let level = depth;
    while (level > 0 && this.#mergeIfSparse(level)) level -= 1;
    if (level === 0) this.#shrinkRoot();
    return before;
  }

  /** Finds the position of a key, and returns the level of its leaf. */
  #descend(prefix: number, name: string, value: string): number {
    for (let level = 0, id = this.root; ; level += 1) {
      const page = this.#pager.get(id, this.format);
      const { children } = page;
      const at = (children ? childFor : lowerBound)(page, prefix, name, value);
      this.#path[level] = page;
      this.#positions[level] = at;
      if (children === undefined) return level;
      id = children[at] as number;
    }
  }

  /** Makes the pages on the path writable, adds to their counts, and returns the leaf. */
  #preparePath(depth: number, added: number): Page {
    let page = this.#pager.writable(this.#path[0] as Page);
    this.#path[0] = page;
    this.root = page.id;
    this.size += added;
    for (let level = 1; level <= depth; level += 1) {
      const at = this.#positions[level - 1] as number;
      const child = this.#pager.writable(this.#path[level] as Page);
      const counts = page.counts as number[];
      (page.children as number[])[at] = child.id;
      counts[at] = (counts[at] as number) + added;
      this.#path[level] = child;
      page = child;
    }
    return page;
  }

  /** Returns true if the parent has gained an entry. */
  #splitIfFull(level: number): boolean {
    const page = this.#path[level] as Page;
    const isBranch = page.children !== undefined;
    if (page.length < (isBranch ? minBranchSplit : 2) || this.#fits(page.length, page.textBytes, 1))
      return false;
    const right = this.#pager.create(this.format, isBranch);
    const cut = splitPoint(page, this.#positions[level] as number);
    right.append(page, cut);
    page.truncate(cut);
    const parent = level === 0 ? this.#growRoot(page) : (this.#path[level - 1] as Page);
    const at = level === 0 ? 0 : (this.#positions[level - 1] as number);
    const prefix = right.prefixes[0] as number;
    // A prefix that differs from that of the last entry on the left is enough to separate leaves.
    const needsKey = isBranch || page.prefixes[cut - 1] === prefix;
    const value = needsKey && this.format.comparesValues ? (right.values[0] as string) : '';
    parent.insert(at + 1, prefix, needsKey ? (right.names[0] as string) : '', value);
    parent.insertChild(at + 1, right);
    (parent.counts as number[])[at] = page.total;
    for (const changed of [page, right, parent]) this.#pager.resized(changed);
    return level > 0;
  }

  #growRoot(child: Page): Page {
    const root = this.#pager.create(this.format, true);
    root.insert(0, 0, '', '');
    root.insertChild(0, child);
    this.root = root.id;
    return root;
  }

  /** Returns true if the parent has lost an entry. */
  #mergeIfSparse(level: number): boolean {
    const page = this.#path[level] as Page;
    const parent = this.#path[level - 1] as Page;
    const at = this.#positions[level - 1] as number;
    if (page.length === 0) {
      this.#removeChild(parent, at, page);
      return true;
    }
    if (parent.length < 2 || !this.#fits(page.length, page.textBytes, sparseShare)) return false;
    const children = parent.children as number[];
    const other = this.#pager.get(children[at === 0 ? 1 : at - 1] as number, this.format);
    if (!this.#fits(page.length + other.length, page.textBytes + other.textBytes, mergedShare))
      return false;
    const rightAt = Math.max(at, 1);
    const left = this.#pager.writable(at === 0 ? page : other);
    const right = at === 0 ? other : page;
    const seam = left.length;
    left.append(right);
    if (left.children !== undefined) {
      const [name, value] = [parent.names[rightAt] as string, parent.values[rightAt] as string];
      left.replace(seam, parent.prefixes[rightAt] as number, name, value);
    }
    children[rightAt - 1] = left.id;
    (parent.counts as number[])[rightAt - 1] = left.total;
    this.#pager.resized(left);
    this.#removeChild(parent, rightAt, right);
    return true;
  }

  #removeChild(parent: Page, at: number, child: Page): void {
    this.#pager.release(child);
    parent.remove(at);
    this.#pager.resized(parent);
  }

  #shrinkRoot(): void {
    let root = this.#path[0] as Page;
    while (root.length === 0 || root.children?.length === 1) {
      this.#pager.release(root);
      this.root = root.children?.[0] ?? 0;
      if (this.root === 0) return;
      root = this.#pager.get(this.root, this.format);
    }
  }

  #fits(entries: number, bytes: number, share: number): boolean {
    const { maxPageEntries, maxPageBytes } = this.#limits;
    return entries <= maxPageEntries * share && bytes <= maxPageBytes * share;
  }
}

/** Inserts at either end of a leaf tend to be sequential, so they leave a full page behind. */
function splitPoint({ children, length }: Page, insertedAt: number): number {
  if (children === undefined && insertedAt === 0) return 1;
  return children === undefined && insertedAt === length - 1 ? insertedAt : length >>> 1;
}
