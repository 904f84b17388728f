/**
 * Checks the invariants of a layout change (rule: layout change):
 *
 *   W1    an acknowledged write is on W owners, or in hints for them, in every layout that its
 *         coordinator used for the whole duration of the request
 *   I13   when reads switch to a layout, its new owners hold every write that W owners had
 *         acknowledged before any node adopted it
 *
 * Both are checked against the disks: W1 at each reply, and I13 when the first node switches its
 * reads. Writes that a fault may have destroyed are exempt.
 */
import type { Layout } from '../../lib/model/ring/layout.ts';
import type { CheckerDeps, TrackedOperation } from './checker-deps.ts';
import type { KnownWrite } from './key-history.ts';
import { hintTargetOf } from './ledger.ts';
import type { SimPlan } from './plan-types.ts';
import { changesRing } from './ring-changes.ts';

interface QuorumWrite {
  readonly key: string;
  readonly write: KnownWrite;
  readonly atMs: number;
}

const delayingFaults: readonly string[] = ['slow-disk', 'failing-disk', 'full-disk', 'relapse'];

/** True if no fault in the plan can make a node's active layouts differ from those on its disk. */
export function layoutsMatchDisk({ actions }: SimPlan): boolean {
  return actions.every(({ fault }) => !delayingFaults.includes(fault.kind));
}

export class LayoutChangeChecker {
  readonly #checks: CheckerDeps;
  /** False if the plan has no ring changes, so there is nothing to check. */
  readonly #isActive: boolean;
  readonly #layoutsMatchDisk: boolean;
  /** Acknowledged writes that were on W owners in every layout then in use. */
  #quorumWrites: QuorumWrite[] = [];
  #reading: Layout | undefined;

  constructor(checks: CheckerDeps, plan: SimPlan) {
    this.#checks = checks;
    this.#isActive = changesRing(plan);
    this.#layoutsMatchDisk = layoutsMatchDisk(plan);
  }

  /** Stops tracking all earlier writes, because a node has lost data. */
  onDataLoss(): void {
    this.#quorumWrites = [];
  }

  /** Checks invariant W1 for the writes of an acknowledged operation. */
  checkAcknowledged(running: TrackedOperation, key: string, writes: readonly KnownWrite[]): void {
    if (!this.#isActive || running.nodesWithDataLoss.size > 0 || writes.length === 0) return;
    for (const write of writes) this.track(key, write, running.w);
    const { ledger, reportViolation } = this.#checks;
    const hasMoved = ledger.historyOf(key).vanishedAtMs >= running.startedAtMs;
    if (!this.#layoutsMatchDisk || hasMoved) return;
    const shortfalls = writes.map((write) => this.#findShortfall(running, key, write));
    const shortfall = shortfalls.every((one) => one !== undefined) ? shortfalls[0] : undefined;
    if (shortfall !== undefined)
      reportViolation('W1', `#${running.operation.id} was acknowledged with ${shortfall}`);
  }

  /** Tracks an acknowledged write for invariant I13 if W owners have it on disk. */
  track(key: string, write: KnownWrite, w: number): void {
    const { layouts, ring } = this.#checks;
    if (!this.#isActive) return;
    const hasQuorum = layouts.inUse.every((layout) => {
      return this.#countReplicas(key, write, { layout, hints: false }) >= Math.min(w, layout.n);
    });
    if (hasQuorum) this.#quorumWrites.push({ key, write, atMs: ring.time.nowMs });
  }

  /** Checks invariant I13 when the first node switches its reads to `layout`. */
  onFirstRead(layout: Layout): void {
    const before = this.#reading;
    this.#reading = layout;
    if (before === undefined) return;
    const { layouts, mark } = this.#checks;
    const sinceMs = layouts.adoptedAtMs(layout.version);
    mark('reads switched to a new layout');
    for (const { key, write, atMs } of this.#quorumWrites) {
      if (atMs >= sinceMs) continue;
      const old = layouts.ownersIn(before, key);
      const added = layouts.ownersIn(layout, key).filter((node) => !old.includes(node));
      for (const node of added) this.#checkBootstrapped(node, key, write);
    }
  }

  #checkBootstrapped(node: number, key: string, write: KnownWrite): void {
    const { ring, copies, ledger, reportViolation } = this.#checks;
    const isGone = !ring.isPresent(node) || copies.doomed.has(node);
    if (isGone || copies.excused.has(write) || write.order <= ledger.flushedUpTo) return;
    if (copies.rowsWith(node, key, write).some((name) => !name.startsWith('h'))) return;
    reportViolation('I13', `n${node + 1} serves reads but lacks '${write.text}' of ${key}`);
  }

  #findShortfall(
    { tables, w }: TrackedOperation,
    key: string,
    write: KnownWrite,
  ): string | undefined {
    const { layouts } = this.#checks;
    const now = layouts.tables?.get(write.host ?? '')?.map(({ version }) => version);
    for (const layout of tables?.get(write.host ?? '') ?? []) {
      if (now?.includes(layout.version) !== true) continue;
      const needed = Math.min(w, layout.n);
      const shares = this.#countReplicas(key, write, { layout, hints: true });
      if (shares < needed) {
        return `${shares} of ${needed} replicas of ${key} in layout ${layout.version}`;
      }
    }
    return undefined;
  }

  /** Counts the owners for which a distinct node holds the write, optionally including hints. */
  #countReplicas(
    key: string,
    write: KnownWrite,
    { layout, hints }: { readonly layout: Layout; readonly hints: boolean },
  ): number {
    const { ring, copies, layouts } = this.#checks;
    const owners = layouts.ownerIdsIn(layout, key);
    const shares = new Set<string>();
    const holders = new Set<number>();
    for (const node of ring.present) {
      for (const name of copies.rowsWith(node, key, write)) {
        const isHint = name.startsWith('h');
        const owner = isHint ? hintTargetOf(name) : layouts.idOf(node);
        if (owner === undefined || !owners.includes(owner) || (isHint && !hints)) continue;
        shares.add(owner);
        holders.add(node);
      }
    }
    return Math.min(shares.size, holders.size);
  }
}
