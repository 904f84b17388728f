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
import { formatDot, type KeyHistory } from './key-history.ts';
import type { WriteLedger } from './ledger.ts';
import type { ReplicaInspector } from './replica-inspector.ts';
import type { SimRing } from './sim-ring.ts';

interface Deps {
  readonly ring: SimRing;
  readonly ledger: WriteLedger;
  readonly copies: ReplicaInspector;
  reportViolation(invariant: string, text: string): void;
  mark(name: string): void;
}

export class PurgeChecker {
  readonly #deps: Deps;

  constructor(deps: Deps) {
    this.#deps = deps;
  }

  /**
   * Checks a record that an owner deletes. Returns false if it was live or flushed, and so not
   * reaped.
   */
  reap(host: string, key: string, record: Record): boolean {
    const { flushedUpTo } = this.#deps.ledger;
    if (record.vv.every(({ timestamp }) => timestamp <= flushedUpTo)) return false;
    if (record.siblings.some((sibling) => this.#isLive(sibling))) return false;
    this.#recordPurge(host, key, record.vv);
    this.#deps.mark('tombstone reaped');
    return true;
  }

  /** Checks that an owner may prune these entries from a version vector. */
  prune(host: string, key: string, purgedDots: VersionVector): void {
    this.#recordPurge(host, key, purgedDots);
    this.#deps.mark('version vector pruned');
  }

  /** Checks that a sibling newly written to a disk does not resurrect a purged value. */
  checkNewSibling(where: string, history: KeyHistory, sibling: Sibling): void {
    if (!coversDot(history.purged, sibling.dot)) return;
    if (!this.#isLive(sibling)) {
      this.#deps.mark('purged version received again');
      return;
    }
    this.#deps.reportViolation(
      'I5',
      `${where}: ${formatDot(sibling.dot)} was resurrected after being purged`,
    );
  }

  #recordPurge(host: string, key: string, purgedDots: VersionVector): void {
    const { ledger, copies, reportViolation } = this.#deps;
    const history = ledger.historyOf(key);
    history.purged = joinVectors(history.purged, purgedDots);
    for (const write of history.writes)
      if (coversDot(purgedDots, write.dot)) copies.excused.add(write);
    for (const [node, record] of copies.recordsOf(key)) {
      const survivor = record.siblings.find((sibling) => {
        return coversDot(purgedDots, sibling.dot) && this.#isLive(sibling);
      });
      if (survivor === undefined) continue;
      const where = `${formatDot(survivor.dot)} is still live on n${node + 1}`;
      reportViolation('I5', `${host} purged versions of ${key}, but ${where}`);
    }
  }

  #isLive({ kind, order, expireAtMs }: Sibling): boolean {
    const { ledger, ring } = this.#deps;
    if (kind === siblingKind.tombstone || order <= ledger.flushedUpTo) return false;
    return expireAtMs === 0 || expireAtMs > ring.time.wallMs + ring.clockErrorMs;
  }
}
