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
import type { KnownWrite } from './dots.ts';
import { targetOf } from './ledger.ts';
import type { Plan } from './plan.ts';
import { changesRing } from './ring-changes.ts';
import type { Referee, Running } from './running.ts';

interface Sure {
  readonly key: string;
  readonly write: KnownWrite;
  readonly atMs: number;
}

const late: readonly string[] = ['slow-disk', 'failing-disk', 'full-disk', 'relapse'];

/** True if no fault in the plan can make a node's active layouts differ from those on its disk. */
export function hasPromptTables({ actions }: Plan): boolean {
  return actions.every(({ fault }) => !late.includes(fault.kind));
}

export class Transitions {
  readonly #referee: Omit<Referee, 'transitions'>;
  /** False if the plan has no ring changes, so there is nothing to check. */
  readonly #isActive: boolean;
  readonly #isPrompt: boolean;
  /** Acknowledged writes that were on W owners in every layout then in use. */
  #sure: Sure[] = [];
  #reading: Layout | undefined;

  constructor(referee: Omit<Referee, 'transitions'>, plan: Plan) {
    this.#referee = referee;
    this.#isActive = changesRing(plan);
    this.#isPrompt = hasPromptTables(plan);
  }

  /** Stops tracking all earlier writes, because a node has lost data. */
  robbed(): void {
    this.#sure = [];
  }

  /** Checks invariant W1 for the writes of an acknowledged operation. */
  acknowledged(running: Running, key: string, writes: readonly KnownWrite[]): void {
    if (!this.#isActive || running.robbed.size > 0 || writes.length === 0) return;
    for (const write of writes) this.note(key, write, running.w);
    const { ledger, complain } = this.#referee;
    const hasMoved = ledger.historyOf(key).vanishedAtMs >= running.begunAtMs;
    if (!this.#isPrompt || hasMoved) return;
    const lacks = writes.map((write) => this.#lackOf(running, key, write));
    const lack = lacks.every((one) => one !== undefined) ? lacks[0] : undefined;
    if (lack !== undefined)
      complain('W1', `#${running.operation.id} was acknowledged with ${lack}`);
  }

  /** Tracks an acknowledged write for invariant I13 if W owners have it on disk. */
  note(key: string, write: KnownWrite, w: number): void {
    const { layouts, ring } = this.#referee;
    if (!this.#isActive) return;
    const isSure = layouts.inUse.every((layout) => {
      return this.#shares(key, write, { layout, hints: false }) >= Math.min(w, layout.n);
    });
    if (isSure) this.#sure.push({ key, write, atMs: ring.time.nowMs });
  }

  /** Checks invariant I13 when the first node switches its reads to `layout`. */
  isRead(layout: Layout): void {
    const before = this.#reading;
    this.#reading = layout;
    if (before === undefined) return;
    const { layouts, mark } = this.#referee;
    const sinceMs = layouts.adoptedAtMs(layout.version);
    mark('reads switched to a new layout');
    for (const { key, write, atMs } of this.#sure) {
      if (atMs >= sinceMs) continue;
      const old = layouts.ownersIn(before, key);
      const added = layouts.ownersIn(layout, key).filter((node) => !old.includes(node));
      for (const node of added) this.#checkFilled(node, key, write);
    }
  }

  #checkFilled(node: number, key: string, write: KnownWrite): void {
    const { ring, copies, ledger, complain } = this.#referee;
    const isGone = !ring.isPresent(node) || copies.doomed.has(node);
    if (isGone || copies.excused.has(write) || write.order <= ledger.flushedUpTo) return;
    if (copies.rowsWith(node, key, write).some((name) => !name.startsWith('h'))) return;
    complain('I13', `n${node + 1} serves reads but lacks '${write.text}' of ${key}`);
  }

  #lackOf({ tables, w }: Running, key: string, write: KnownWrite): string | undefined {
    const { layouts } = this.#referee;
    const now = layouts.tables?.get(write.host ?? '')?.map(({ version }) => version);
    for (const layout of tables?.get(write.host ?? '') ?? []) {
      if (now?.includes(layout.version) !== true) continue;
      const needed = Math.min(w, layout.n);
      const shares = this.#shares(key, write, { layout, hints: true });
      if (shares < needed) {
        return `${shares} of ${needed} replicas of ${key} in layout ${layout.version}`;
      }
    }
    return undefined;
  }

  /** Counts the owners for which a distinct node holds the write, optionally including hints. */
  #shares(
    key: string,
    write: KnownWrite,
    { layout, hints }: { readonly layout: Layout; readonly hints: boolean },
  ): number {
    const { ring, copies, layouts } = this.#referee;
    const owners = layouts.ownerIdsIn(layout, key);
    const shares = new Set<string>();
    const holders = new Set<number>();
    for (const node of ring.present) {
      for (const name of copies.rowsWith(node, key, write)) {
        const isHint = name.startsWith('h');
        const owner = isHint ? targetOf(name) : layouts.idOf(node);
        if (owner === undefined || !owners.includes(owner) || (isHint && !hints)) continue;
        shares.add(owner);
        holders.add(node);
      }
    }
    return Math.min(shares.size, holders.size);
  }
}
