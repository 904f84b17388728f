/**
 * Checks tombstone purging and version vector pruning (rule: tombstone reaping). A write may
 * be purged only if it is superseded on every disk, including in hints, and it must stay
 * superseded.
 *
 *   I5   no value that an owner has purged is live on any node, then or later
 */
import { type Record, type Sibling, siblingKind } from '../../lib/model/causal/record.ts';
import {
  coversDot,
  joinVectors,
  type VersionVector,
} from '../../lib/model/causal/version-vector.ts';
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

  /**
   * Checks a record that an owner deletes. Returns false if it was live or flushed, and so not
   * reaped.
   */
  reap(host: string, key: string, record: Record): boolean {
    const { flushedUpTo } = this.#parties.ledger;
    if (record.vv.every(({ stamp }) => stamp <= flushedUpTo)) return false;
    if (record.siblings.some((sibling) => this.#lives(sibling))) return false;
    this.#forget(host, key, record.vv);
    this.#parties.mark('tombstone reaped');
    return true;
  }

  /** Checks that an owner may prune these entries from a version vector. */
  prune(host: string, key: string, gone: VersionVector): void {
    this.#forget(host, key, gone);
    this.#parties.mark('version vector pruned');
  }

  /** Checks that a sibling newly written to a disk does not resurrect a purged value. */
  appears(where: string, history: KeyHistory, sibling: Sibling): void {
    if (!coversDot(history.forgotten, sibling.dot)) return;
    if (!this.#lives(sibling)) {
      this.#parties.mark('purged version received again');
      return;
    }
    this.#parties.complain(
      'I5',
      `${where}: ${dotName(sibling.dot)} was resurrected after being purged`,
    );
  }

  #forget(host: string, key: string, gone: VersionVector): void {
    const { ledger, copies, complain } = this.#parties;
    const history = ledger.historyOf(key);
    history.forgotten = joinVectors(history.forgotten, gone);
    for (const write of history.writes) if (coversDot(gone, write.dot)) copies.excused.add(write);
    for (const [node, record] of copies.recordsOf(key)) {
      const risen = record.siblings.find((sibling) => {
        return coversDot(gone, sibling.dot) && this.#lives(sibling);
      });
      if (risen === undefined) continue;
      const where = `${dotName(risen.dot)} is still live on n${node + 1}`;
      complain('I5', `${host} purged versions of ${key}, but ${where}`);
    }
  }

  #lives({ kind, order, expireAtMs }: Sibling): boolean {
    const { ledger, ring } = this.#parties;
    if (kind === siblingKind.tombstone || order <= ledger.flushedUpTo) return false;
    return expireAtMs === 0 || expireAtMs > ring.time.wallMs + ring.clockErrorMs;
  }
}
