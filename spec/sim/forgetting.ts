/**
 * What a ring forgets on purpose: records that are dead, and actors of long version vectors that
 * have no value left in theirs (rule: forgetting by agreement). To be forgotten it must be
 * superseded on every disk, hints included, and stay so.
 *
 *   I5   nothing that an owner has forgotten lives anywhere, at that moment or ever after
 */
import { type Record, type Sibling, siblingKind } from '../../lib/model/causal/record.ts';
import { covered, join, type VersionVector } from '../../lib/model/causal/version-vector.ts';
import type { Copies } from './copies.ts';
import { dotName, type KeyHistory } from './dots.ts';
import type { Ledger } from './ledger.ts';
import type { SimRing } from './sim-ring.ts';

interface Parties {
  readonly ring: SimRing;
  readonly ledger: Ledger;
  readonly copies: Copies;
  complain(invariant: string, text: string): void;
  mark(name: string): void;
}

export class Forgetting {
  readonly #parties: Parties;

  constructor(parties: Parties) {
    this.#parties = parties;
  }

  /** An owner drops its record of a key; false: it was alive, or a flush has hidden it. */
  reap(host: string, key: string, record: Record): boolean {
    const { flushedUpTo } = this.#parties.ledger;
    if (record.vv.every(({ stamp }) => stamp <= flushedUpTo)) return false;
    if (record.siblings.some((sibling) => this.#lives(sibling))) return false;
    this.#forget(host, key, record.vv);
    this.#parties.mark('tombstone reaped');
    return true;
  }

  /** An owner forgets what these actors wrote. */
  prune(host: string, key: string, gone: VersionVector): void {
    this.#forget(host, key, gone);
    this.#parties.mark('version vector pruned');
  }

  /** A disk is handed something that it did not have. */
  appears(where: string, history: KeyHistory, sibling: Sibling): void {
    if (!covered(history.forgotten, sibling.dot)) return;
    if (!this.#lives(sibling)) {
      this.#parties.mark('told of what was forgotten');
      return;
    }
    this.#parties.complain(
      'I5',
      `${where}: ${dotName(sibling.dot)} was forgotten, and lives again`,
    );
  }

  #forget(host: string, key: string, gone: VersionVector): void {
    const { ledger, copies, complain } = this.#parties;
    const history = ledger.historyOf(key);
    history.forgotten = join(history.forgotten, gone);
    for (const write of history.writes) if (covered(gone, write.dot)) copies.excused.add(write);
    for (const [node, record] of copies.recordsOf(key)) {
      const risen = record.siblings.find((sibling) => {
        return covered(gone, sibling.dot) && this.#lives(sibling);
      });
      if (risen === undefined) continue;
      const where = `${dotName(risen.dot)} lives on n${node + 1}`;
      complain('I5', `${host} forgets what it knows of ${key}, and ${where}`);
    }
  }

  #lives({ kind, order, expireAtMs }: Sibling): boolean {
    const { ledger, ring } = this.#parties;
    if (kind === siblingKind.tombstone || order <= ledger.flushedUpTo) return false;
    return expireAtMs === 0 || expireAtMs > ring.time.wallMs + ring.clockErrorMs;
  }
}
