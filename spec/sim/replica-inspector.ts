/**
 * Finds the replicas of each write by inspecting the simulated disks. Checkers use this to verify
 * acknowledgements, and fault injectors to avoid destroying more than the protocol can tolerate.
 */
import { emptyRecord, mergeRecords, type Record } from '../../lib/model/causal/record.ts';
import {
  compareVersions,
  coversDot,
  type VersionVector,
} from '../../lib/model/causal/version-vector.ts';
import type { StoredRecord } from '../../lib/storage/records/stored-record.ts';
import type { KnownWrite } from './key-history.ts';
import type { WriteLedger } from './ledger.ts';
import type { SimRing } from './sim-ring.ts';
import type { SimStorage } from './sim-storage.ts';

export class ReplicaInspector {
  readonly #ring: SimRing;
  readonly #ledger: WriteLedger;
  /** If true, only synced rows, which survive a power failure, count as replicas. */
  readonly #synced: boolean;
  /** Machines that are being removed. Their data counts as lost. */
  readonly doomed = new Set<number>();
  /** Writes and deletes whose loss is allowed, such as unsynced ones after a power failure. */
  readonly excused = new Set<KnownWrite | VersionVector>();

  constructor(ring: SimRing, ledger: WriteLedger, synced: boolean) {
    this.#ring = ring;
    this.#ledger = ledger;
    this.#synced = synced;
  }

  /** Returns the nodes that hold a write, in a record or a hint. */
  holders(key: string, write: KnownWrite): number[] {
    return nodesOf(this.#mergedRecords(key), ({ vv }) => coversDot(vv, write.dot));
  }

  /** Returns the node's rows that hold a write: its record, and any hints that count toward W. */
  rowsWith(node: number, key: string, write: KnownWrite): string[] {
    return this.#rowsOf(node, key).filter((name) => {
      const stored = this.#storedIn(node, name);
      if (stored === undefined || stored.state === 'courtesy') return false;
      return coversDot(stored.record.vv, write.dot);
    });
  }

  /** Returns all records and hints of a key, on all nodes. */
  recordsOf(key: string): (readonly [node: number, record: Record])[] {
    return this.#ring.present.flatMap((node) => {
      const { rows } = this.#ring.at(node).disk;
      return this.#rowsOf(node, key).flatMap((name) => {
        const stored = this.#ledger.decode(name, rows.get(name));
        return stored === undefined ? [] : [[node, stored.record] as const];
      });
    });
  }

  /** Returns the nodes that have deleted every value that the context covers. */
  nodesWithDelete(key: string, context: VersionVector): number[] {
    const { flushedUpTo } = this.#ledger;
    const { purged } = this.#ledger.historyOf(key);
    // Nodes need not retain dots that were flushed or purged.
    const needed = context.filter((dot) => dot.timestamp > flushedUpTo && !coversDot(purged, dot));
    return nodesOf(this.#mergedRecords(key), (seen) => hasDeleted(seen, needed));
  }

  /** Returns the nodes that hold a hint for the key. */
  hintHolders(key: string): number[] {
    return this.#ring.present.filter((node) => this.#rowsOf(node, key).some(isHint));
  }

  /** Returns the number of hints on all disks. */
  countHints(): number {
    let count = 0;
    const names = this.#ledger.hintNames;
    for (const node of this.#ring.present) {
      const { rows } = this.#ring.at(node).disk;
      for (const name of names) count += +(rows.get(name) !== undefined);
    }
    return count;
  }

  /** True if the node has an uncorrupted record of the key. */
  isHeldBy(node: number, key: string): boolean {
    const name = this.#ledger.dataNameOf(key) ?? '';
    return this.#ledger.decode(name, this.#ring.at(node).disk.rows.get(name)) !== undefined;
  }

  /** True if every write and delete of the key that `node` holds is also on another node. */
  isRedundant(node: number, key: string): boolean {
    const history = this.#ledger.historyOf(key);
    const all = this.#mergedRecords(key);
    const own = all[node] ?? emptyRecord;
    const others = all.toSpliced(node, 1);
    return (
      history.writes.every(({ dot }) => {
        return !coversDot(own.vv, dot) || others.some(({ vv }) => coversDot(vv, dot));
      }) &&
      history.removals.every((context) => {
        return !hasDeleted(own, context) || others.some((seen) => hasDeleted(seen, context));
      })
    );
  }

  /** True if a node other than `node` has seen every write in `vv`. */
  isKnownElsewhere(node: number, key: string, vv: VersionVector): boolean {
    return this.#mergedRecords(key)
      .toSpliced(node, 1)
      .some((seen) => includes(seen.vv, vv));
  }

  /** True if no node holds a corrupt record of the key. */
  isUncorrupted(key: string): boolean {
    const name = this.#ledger.dataNameOf(key) ?? '';
    return this.#ring.machines.every(({ disk }) => {
      const row = disk.rows.get(name);
      return row === undefined || this.#ledger.decode(name, row) !== undefined;
    });
  }

  /** True if all the given nodes have synced every write of the record to disk. */
  isSyncedOn(nodes: readonly number[], key: string, { vv }: Record): boolean {
    const name = this.#ledger.dataNameOf(key) ?? '';
    const { purged } = this.#ledger.historyOf(key);
    const needed = vv.filter((dot) => {
      return dot.timestamp > this.#ledger.flushedUpTo && !coversDot(purged, dot);
    });
    return nodes.every((node) => {
      const stored = this.#ledger.decode(name, this.#ring.at(node).disk.syncedRow(name));
      return includes(stored?.record.vv ?? [], needed);
    });
  }

  /** Allows the loss of writes that existed only on `disk`, which belongs to a discarded clone. */
  excuseOnlyOn(disk: SimStorage): void {
    for (const [key, history] of this.#ledger.keys) {
      const data = this.#ledger.dataNameOf(key);
      const names = data === undefined ? [] : [data, ...this.#ledger.hintNamesOf(data)];
      const rows = names.map((name) => this.#ledger.decode(name, disk.rows.get(name)));
      const only = rows.reduce(
        (seen, row) => mergeRecords(seen, row?.record ?? emptyRecord),
        emptyRecord,
      );
      const all = this.#mergedRecords(key);
      for (const write of history.writes) {
        const isOnly =
          coversDot(only.vv, write.dot) && !all.some(({ vv }) => coversDot(vv, write.dot));
        if (isOnly) this.excused.add(write);
      }
      for (const context of history.removals) {
        const isOnly = hasDeleted(only, context) && !all.some((seen) => hasDeleted(seen, context));
        if (isOnly) this.excused.add(context);
      }
    }
  }

  /**
   * After a power failure under `appendfsync everysec`, allows the loss of writes that no disk
   * kept.
   */
  excuseLost(): void {
    if (this.#synced) return;
    for (const [key, history] of this.#ledger.keys) {
      const all = this.#mergedRecords(key);
      for (const write of history.writes) {
        if (!all.some(({ vv }) => coversDot(vv, write.dot))) this.excused.add(write);
      }
      for (const context of history.removals) {
        if (!all.some((seen) => hasDeleted(seen, context))) this.excused.add(context);
      }
    }
  }

  /** Returns, for each node, the merge of its record and its hints for the key. */
  #mergedRecords(key: string): Record[] {
    return this.#ring.machines.map((_, node) => {
      let seen = emptyRecord;
      if (!this.#ring.isPresent(node) || this.doomed.has(node)) return seen;
      for (const name of this.#rowsOf(node, key)) {
        const stored = this.#storedIn(node, name);
        if (stored !== undefined) seen = mergeRecords(seen, stored.record);
      }
      return seen;
    });
  }

  #storedIn(node: number, name: string): StoredRecord | undefined {
    const { disk } = this.#ring.at(node);
    return this.#ledger.decode(name, this.#synced ? disk.syncedRow(name) : disk.rows.get(name));
  }

  #rowsOf(node: number, key: string): string[] {
    const data = this.#ledger.dataNameOf(key);
    const { rows } = this.#ring.at(node).disk;
    if (data === undefined) return [];
    const names = [data, ...this.#ledger.hintNamesOf(data)];
    return names.filter((name) => rows.get(name) !== undefined);
  }
}

function isHint(name: string): boolean {
  return name.startsWith('h');
}

function nodesOf(seen: readonly Record[], holds: (seen: Record) => boolean): number[] {
  return [...seen.keys()].filter((node) => holds(seen[node] ?? emptyRecord));
}

/**
 * A delete has no dot, so it is detected by a version vector that includes its context while no
 * sibling covered by that context remains.
 */
function hasDeleted({ vv, siblings }: Record, context: VersionVector): boolean {
  return includes(vv, context) && !siblings.some(({ dot }) => coversDot(context, dot));
}

function includes(vv: VersionVector, context: VersionVector): boolean {
  const comparison = compareVersions(context, vv);
  return comparison === 'equal' || comparison === 'before';
}
