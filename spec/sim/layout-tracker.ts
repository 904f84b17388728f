/**
 * Tracks the layouts that nodes adopt by observing their disk writes, and checks:
 *
 *   I7    each partition has N distinct owners, or all members if there are fewer than N
 *   I12   a layout version has the same content on all nodes at all times
 *
 * Other checkers use it to look up the current owners of a key without querying the nodes.
 */
import { mapKey } from '../../lib/base/bytes.ts';
import { decodeBallotState } from '../../lib/cluster/membership/ballot-messages.ts';
import {
  decodeStoredRingTable,
  ringRowNames,
  type StoredRingTable,
} from '../../lib/cluster/membership/ring-rows.ts';
import { KeyPlacement } from '../../lib/model/ring/key-placement.ts';
import { encodeLayout, type Layout } from '../../lib/model/ring/layout.ts';
import { partitionOf } from '../../lib/model/ring/slots.ts';
import { Config } from '../../lib/server/config/config.ts';
import { keyFamilies, nodeMetadataKey } from '../../lib/storage/engine/keys.ts';
import { rowBodyEnd, rowBodyStart } from '../../lib/storage/engine/row.ts';
import type { RowChange } from '../../lib/storage/engine/storage.ts';
import type { SimRing } from './sim-ring.ts';

const ringRows: readonly string[] = ringRowNames.map((name) => mapKey(nodeMetadataKey(name)));
const nodeRow = mapKey(nodeMetadataKey('node'));
const ballotName = mapKey(nodeMetadataKey('ballot'));

interface Adopted {
  readonly layout: Layout;
  readonly atMs: number;
  readonly bytes: Buffer;
  readonly by: string;
}

export interface LayoutTrackerOptions {
  reportViolation(invariant: string, text: string): void;
  mark(name: string): void;
  /** Called when the first node switches its reads to this layout. */
  onFirstRead(layout: Layout): void;
}

/** Maximum sync time of a healthy disk. A node uses a layout only after syncing it. */
const syncedWithinMs = 10;

const placement = new KeyPlacement(new Config().text('colocated-prefixes'));

export class LayoutTracker {
  readonly #ring: SimRing;
  readonly #options: LayoutTrackerOptions;
  /** Every layout adopted so far, by version. */
  readonly #adopted = new Map<number, Adopted>();
  readonly #tables = new WeakMap<Buffer, StoredRingTable>();
  readonly #ids = new WeakMap<Buffer, string>();
  /**
   * The oldest layout version that each host still uses, updated as soon as it starts the disk
   * write.
   */
  readonly #oldest = new Map<string, number>();
  /** When each layout was first submitted to each disk, keyed by host and version. */
  readonly #submittedAtMs = new Map<string, number>();
  #settled: Layout | undefined;
  /** The highest layout version that any node has used for reads. */
  #readVersion = 0;
  /** When the most recent layout that added members was first adopted. */
  grewAtMs = Number.NEGATIVE_INFINITY;
  /** The highest replication factor of any layout so far. */
  maxN = 1;

  constructor(ring: SimRing, options: LayoutTrackerOptions) {
    this.#ring = ring;
    this.#options = options;
  }

  /** Inspects a batch that a member, or a clone of one, is about to write. */
  observeBatch(host: string, changes: readonly RowChange[]): void {
    for (const { key, row } of changes) {
      if (row === undefined || key[0] !== keyFamilies.meta) continue;
      const name = mapKey(key);
      if (name === ballotName) this.#observeBallot(row);
      if (!ringRows.includes(name)) continue;
      const { layouts, reading } = decodeTable(row);
      const isNew = !this.#adopted.has(layouts.at(-1)?.version ?? 0);
      if (isNew && layouts.length > 2) this.#options.mark('layout change superseded');
      for (const layout of layouts) {
        this.#adopt(host, layout);
        const at = `${host} ${layout.version}`;
        if (!this.#submittedAtMs.has(at)) this.#submittedAtMs.set(at, this.#ring.time.nowMs);
      }
      this.#oldest.set(host, layouts[0]?.version ?? 0);
      const layout = layouts.find(({ version }) => version === reading);
      if (layout === undefined || reading <= this.#readVersion) continue;
      this.#readVersion = reading;
      this.#options.onFirstRead(layout);
    }
  }

  /** The newest layout that any node has adopted. */
  get newest(): Layout | undefined {
    return this.#adopted.get(Math.max(0, ...this.#adopted.keys()))?.layout;
  }

  /** Returns every layout that was the newest at some point in the last `ms` milliseconds. */
  newestWithin(ms: number): readonly Layout[] {
    const sinceMs = this.#ring.time.nowMs - ms;
    const all = [...this.#adopted.values()].sort((a, b) => b.layout.version - a.layout.version);
    const known = all.findIndex(({ atMs }) => atMs <= sinceMs);
    return all.slice(0, known < 0 ? all.length : known + 1).map(({ layout }) => layout);
  }

  /** True while any node uses more than one layout. */
  get isChanging(): boolean {
    return this.#tablesNow().some(({ layouts }) => layouts.length > 1);
  }

  /** The layouts in effect on each host, or undefined if no layout change is in progress. */
  get tables(): ReadonlyMap<string, readonly Layout[]> | undefined {
    if (this.#settled !== undefined || !this.isChanging) return undefined;
    return new Map(
      this.#ring.present.map((node) => {
        const { host } = this.#ring.at(node);
        const oldest = this.#oldest.get(host) ?? 0;
        const layouts = this.tableOf(node)?.layouts ?? [];
        const isInForce = (layout: Layout): boolean =>
          layout.version >= oldest && this.#isSynced(node, layout);
        return [host, layouts.filter(isInForce)];
      }),
    );
  }

  /** Returns when the first node began to store this layout version. */
  adoptedAtMs(version: number): number {
    return this.#adopted.get(version)?.atMs ?? Number.NEGATIVE_INFINITY;
  }

  /** The lowest replication factor among the layouts in use. */
  get minN(): number {
    if (this.#settled !== undefined) return this.#settled.n;
    return Math.min(...this.#tablesNow().flatMap(({ layouts }) => layouts.map(({ n }) => n)));
  }

  /** Returns the owners of the key in all layouts that any node uses. */
  ownersOf(key: string): readonly number[] {
    const nodes = new Set<number>();
    for (const layout of this.inUse) {
      for (const node of this.ownersIn(layout, key)) nodes.add(node);
    }
    return [...nodes];
  }

  #isSynced(node: number, { version }: Layout): boolean {
    const submittedAtMs = this.#submittedAtMs.get(`${this.#ring.at(node).host} ${version}`) ?? 0;
    return this.#ring.time.nowMs > submittedAtMs + syncedWithinMs;
  }

  /**
   * True if the node owns the key in a layout that it uses. A new layout counts only once it is
   * synced, because the batch that stores it may delete records that the node will bootstrap again.
   */
  isOwner(node: number, key: string): boolean {
    const layouts = this.#settled ? [this.#settled] : (this.tableOf(node)?.layouts ?? []);
    const used = layouts.filter((layout, at) => at === 0 || this.#isSynced(node, layout));
    return used.some((layout) => this.ownersIn(layout, key).includes(node));
  }

  /** True if any layout adopted so far satisfies the predicate. */
  someAdopted(predicate: (layout: Layout) => boolean): boolean {
    return [...this.#adopted.values()].some(({ layout }) => predicate(layout));
  }

  /**
   * Called once all nodes report using only the newest layout. Older ones on disk are then ignored.
   */
  settle(): void {
    this.#settled = this.newest;
  }

  idOf(node: number): string | undefined {
    const row = this.#ring.at(node).disk.rows.get(nodeRow);
    return row && memoized(this.#ids, row, decodeNodeId);
  }

  /** Returns the newest layout table on the node's disk. */
  tableOf(node: number): StoredRingTable | undefined {
    const { rows } = this.#ring.at(node).disk;
    let newest: StoredRingTable | undefined;
    for (const name of ringRows) {
      const row = rows.get(name);
      const table = row && memoized(this.#tables, row, decodeTable);
      if ((table?.generation ?? 0) > (newest?.generation ?? 0)) newest = table;
    }
    return newest;
  }

  /** The distinct layouts that any node uses. */
  get inUse(): readonly Layout[] {
    if (this.#settled !== undefined) return [this.#settled];
    const layouts = this.#tablesNow().flatMap((table) => table.layouts);
    return [...new Map(layouts.map((layout) => [layout.version, layout])).values()];
  }

  ownersIn(layout: Layout, key: string): number[] {
    const nodes = this.ownerIdsIn(layout, key).map((id) => this.nodeOf(id));
    return nodes.filter((node) => node !== undefined);
  }

  ownerIdsIn({ n, owners, members, partitions }: Layout, key: string): string[] {
    const first = n * partitionOf(placement.slotOf(Buffer.from(key, 'latin1')), partitions);
    return [...owners.subarray(first, first + n)].map((index) => members[index] ?? '');
  }

  #tablesNow(): readonly StoredRingTable[] {
    return this.#ring.present
      .map((node) => this.tableOf(node))
      .filter((table) => table !== undefined);
  }

  nodeOf(id: string | undefined): number | undefined {
    return [...this.#ring.machines.keys()].find((node) => this.idOf(node) === id);
  }

  #observeBallot(row: Buffer): void {
    const { promised } = decodeBallotState(row.subarray(rowBodyStart, rowBodyEnd(row)));
    if (promised.round > 1) this.#options.mark('a ballot in several rounds');
  }

  #adopt(host: string, layout: Layout): void {
    const bytes = encodeLayout(layout);
    const known = this.#adopted.get(layout.version);
    if (known === undefined) this.#recordNewLayout(host, layout, bytes);
    else if (!known.bytes.equals(bytes)) {
      const text = `${host} adopted a layout ${layout.version} that differs from the one on ${known.by}`;
      this.#options.reportViolation('I12', text);
    }
  }

  #checkPlacement({ version, n, owners, members, partitions }: Layout): void {
    for (let at = 0; at < partitions; at += 1) {
      const distinctOwners = new Set(owners.subarray(n * at, n * (at + 1)));
      if (
        distinctOwners.size === n &&
        [...distinctOwners].every((index) => members[index] !== undefined)
      )
        continue;
      const text = `partition ${at} of layout ${version} has ${distinctOwners.size} of ${n} owners`;
      this.#options.reportViolation('I7', text);
      return;
    }
  }

  #recordNewLayout(host: string, layout: Layout, bytes: Buffer): void {
    const { version, members, n } = layout;
    const before = this.#adopted.get(version - 1)?.layout.members;
    this.#adopted.set(version, { layout, bytes, by: host, atMs: this.#ring.time.nowMs });
    this.maxN = Math.max(this.maxN, n);
    this.#checkPlacement(layout);
    this.#ring.trace.add(host, `layout ${version}: n ${n}, ${members.length} members`);
    const joined = before === undefined ? [] : members.filter((id) => !before.includes(id));
    if (joined.length > 0) this.grewAtMs = this.#ring.time.nowMs;
    if (joined.length > 1) this.#options.mark('two joins in one version');
    if (before?.length === 1 && members.length > 1) this.#options.mark('a ring of one grew');
  }
}

/** Caches a decoded row by buffer identity, which is safe because rows are immutable. */
function memoized<T>(known: WeakMap<Buffer, T>, row: Buffer, read: (row: Buffer) => T): T {
  const value = known.get(row) ?? read(row);
  known.set(row, value);
  return value;
}

function decodeNodeId(row: Buffer): string {
  return row.subarray(rowBodyStart + 1, rowBodyEnd(row)).toString('hex');
}

function decodeTable(row: Buffer): StoredRingTable {
  return decodeStoredRingTable(row.subarray(rowBodyStart, rowBodyEnd(row)));
}
