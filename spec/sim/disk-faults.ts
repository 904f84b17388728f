/**
 * Injects disk faults within the limits that the protocol tolerates: destroyed data must also exist
 * on another node, and data that all other nodes have purged is not brought back. The process is
 * killed first, so that it finds the damage at startup. Node identity and Paxos promises are never
 * damaged, because no peer could restore them.
 */
import { emptyRecord } from '../../lib/model/causal/record.ts';
import type { CheckerContext } from './checker-context.ts';
import type { SimClients } from './clients.ts';
import { clientKeyOfRow } from './ledger.ts';
import type { DiskDamageKind } from './plan-types.ts';
import type { SeededRandom } from './seeded-random.ts';
import { SimStorage } from './sim-storage.ts';

export class DiskFaults {
  readonly #checks: CheckerContext;
  readonly #clients: SimClients;
  readonly #random: SeededRandom;

  constructor(checks: CheckerContext, clients: SimClients) {
    this.#checks = checks;
    this.#clients = clients;
    this.#random = checks.ring.time.stream('damage');
  }

  /** Damages the disk of a node. Its process must be down. */
  damage(node: number, kind: DiskDamageKind): void {
    const { ring } = this.#checks;
    const isDone =
      kind === 'lost-batch' || kind === 'torn-tail'
        ? this.#damageLog(node, kind)
        : this.#damageRows(node, kind);
    if (!isDone) return;
    ring.trace.add(ring.at(node).host, kind);
    this.#clients.onDataLoss(node);
  }

  backUp(node: number): SimStorage {
    const { ring } = this.#checks;
    const backup = new SimStorage(ring.time.timers(), this.#random);
    backup.copyFrom(ring.at(node).disk);
    return backup;
  }

  /**
   * Restores a backup onto the disk of a stopped node. The backup may contain data that all other
   * nodes have purged, so the node must detect the rollback.
   */
  restore(node: number, backup: SimStorage): void {
    const { ring, ledger, mark } = this.#checks;
    const { disk, host } = ring.at(node);
    const names = [...new Set([...disk.rows.keys(), ...backup.rows.keys()])].filter((name) => {
      return !isSame(disk.rows.get(name), backup.rows.get(name));
    });
    const canRollBack = names.every((name) => {
      if (name.startsWith('m')) return name.startsWith('mincarnation');
      return !isRecord(name) || this.#isRedundant(node, clientKeyOfRow(name));
    });
    if (!canRollBack) return;
    disk.copyFrom(backup);
    ledger.restored.add(host);
    ring.trace.add(host, 'restored from backup');
    mark('backup restored');
    this.#clients.onDataLoss(node);
  }

  #damageLog(node: number, kind: 'lost-batch' | 'torn-tail'): boolean {
    const { ring, layouts } = this.#checks;
    // Before a node has stored a layout, a partial loss is indistinguishable from a total loss.
    if (layouts.tableOf(node) === undefined) return false;
    const { disk } = ring.at(node);
    const where = kind === 'lost-batch' ? 'middle' : 'tail';
    return disk.damageLog(where, this.#random.chance(0.5), (name, row) => {
      if (name.startsWith('m')) return false;
      return !isRecord(name) || this.#canRevertTo(node, name, row);
    });
  }

  #damageRows(node: number, kind: DiskDamageKind): boolean {
    const { disk } = this.#checks.ring.at(node);
    const targets = [...disk.rows.keys()].filter((name) => {
      return isRecord(name) && this.#vvIn(name, disk.rows.get(name)).length > 0;
    });
    const redundant = targets.filter((name) => this.#isRedundant(node, clientKeyOfRow(name)));
    if (redundant.length === 0) return false;
    const names = new Set(kind === 'wipe' ? redundant : [this.#random.pick(redundant)]);
    const isChosen = (key: Buffer): boolean => names.has(key.toString('latin1'));
    if (kind === 'bit-flip') disk.flipBit(isChosen);
    else disk.drop(isChosen);
    return true;
  }

  #canRevertTo(node: number, name: string, row: Buffer | undefined): boolean {
    const key = clientKeyOfRow(name);
    const vv = this.#vvIn(name, row);
    return this.#isRedundant(node, key) && this.#checks.copies.isKnownElsewhere(node, key, vv);
  }

  #isRedundant(node: number, key: string): boolean {
    const { copies } = this.#checks;
    return copies.isRedundant(node, key) && copies.isUncorrupted(key);
  }

  #vvIn(name: string, row: Buffer | undefined) {
    return (this.#checks.ledger.decode(name, row)?.record ?? emptyRecord).vv;
  }
}

function isSame(a: Buffer | undefined, b: Buffer | undefined): boolean {
  return a === b || (a !== undefined && b !== undefined && a.equals(b));
}

function isRecord(name: string): boolean {
  return name.startsWith('d') || name.startsWith('h');
}
