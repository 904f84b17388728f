/**
 * Injects disk faults within the limits that the protocol tolerates: destroyed data must also exist
 * on another node, and data that all other nodes have purged is not brought back. The process is
 * killed first, so that it finds the damage at startup. Node identity and Paxos promises are never
 * damaged, because no peer could restore them.
 */
import { emptyRecord } from '../../lib/model/causal/record.ts';
import type { Clients } from './clients.ts';
import { clientKey } from './ledger.ts';
import type { Referee } from './running.ts';
import type { SeededRandom } from './seeded-random.ts';
import { SimStorage } from './sim-storage.ts';

export const damages = ['wipe', 'lost-record', 'bit-flip', 'lost-batch', 'torn-tail'] as const;
export type Damage = (typeof damages)[number];

export class DiskFaults {
  readonly #referee: Referee;
  readonly #clients: Clients;
  readonly #random: SeededRandom;

  constructor(referee: Referee, clients: Clients) {
    this.#referee = referee;
    this.#clients = clients;
    this.#random = referee.ring.time.stream('damage');
  }

  /** Damages the disk of a node. Its process must be down. */
  damage(node: number, kind: Damage): void {
    const { ring } = this.#referee;
    const isDone =
      kind === 'lost-batch' || kind === 'torn-tail'
        ? this.#damageLog(node, kind)
        : this.#damageRows(node, kind);
    if (!isDone) return;
    ring.trace.add(ring.at(node).host, kind);
    this.#clients.robbed(node);
  }

  backUp(node: number): SimStorage {
    const { ring } = this.#referee;
    const backup = new SimStorage(ring.time.timers(), this.#random);
    backup.copyOf(ring.at(node).disk);
    return backup;
  }

  /**
   * Restores a backup onto the disk of a stopped node. The backup may contain data that all other
   * nodes have purged, so the node must detect the rollback.
   */
  restore(node: number, backup: SimStorage): void {
    const { ring, ledger, mark } = this.#referee;
    const { disk, host } = ring.at(node);
    const names = [...new Set([...disk.rows.keys(), ...backup.rows.keys()])].filter((name) => {
      return !isSame(disk.rows.get(name), backup.rows.get(name));
    });
    const mayGoBack = names.every((name) => {
      if (name.startsWith('m')) return name.startsWith('mincarnation');
      return !isRecord(name) || this.#isSpare(node, clientKey(name));
    });
    if (!mayGoBack) return;
    disk.copyOf(backup);
    ledger.restored.add(host);
    ring.trace.add(host, 'restored from backup');
    mark('backup restored');
    this.#clients.robbed(node);
  }

  #damageLog(node: number, kind: 'lost-batch' | 'torn-tail'): boolean {
    const { ring, layouts } = this.#referee;
    // Before a node has stored a layout, a partial loss is indistinguishable from a total loss.
    if (layouts.tableOf(node) === undefined) return false;
    const { disk } = ring.at(node);
    const where = kind === 'lost-batch' ? 'middle' : 'tail';
    return disk.damageLog(where, this.#random.chance(0.5), (name, row) => {
      if (name.startsWith('m')) return false;
      return !isRecord(name) || this.#mayBecome(node, name, row);
    });
  }

  #damageRows(node: number, kind: Damage): boolean {
    const { disk } = this.#referee.ring.at(node);
    const targets = [...disk.rows.keys()].filter((name) => {
      return isRecord(name) && this.#vvIn(name, disk.rows.get(name)).length > 0;
    });
    const spare = targets.filter((name) => this.#isSpare(node, clientKey(name)));
    if (spare.length === 0) return false;
    const names = new Set(kind === 'wipe' ? spare : [this.#random.pick(spare)]);
    const isChosen = (key: Buffer): boolean => names.has(key.toString('latin1'));
    if (kind === 'bit-flip') disk.flipBit(isChosen);
    else disk.drop(isChosen);
    return true;
  }

  #mayBecome(node: number, name: string, row: Buffer | undefined): boolean {
    const key = clientKey(name);
    const vv = this.#vvIn(name, row);
    return this.#isSpare(node, key) && this.#referee.copies.isKnownBesides(node, key, vv);
  }

  #isSpare(node: number, key: string): boolean {
    const { copies } = this.#referee;
    return copies.isSpare(node, key) && copies.isSound(key);
  }

  #vvIn(name: string, row: Buffer | undefined) {
    return (this.#referee.ledger.decode(name, row)?.record ?? emptyRecord).vv;
  }
}

function isSame(a: Buffer | undefined, b: Buffer | undefined): boolean {
  return a === b || (a !== undefined && b !== undefined && a.equals(b));
}

function isRecord(name: string): boolean {
  return name.startsWith('d') || name.startsWith('h');
}
