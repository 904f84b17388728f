/**
 * Runs one plan in two phases. In the safety phase, clients and faults run concurrently under the
 * checkers. In the liveness phase, all faults are healed and writes stop; hints must then drain and
 * the owners must converge.
 */

import { createRealSystem } from '../../lib/base/runtime/system.ts';
import type { Layout } from '../../lib/model/ring/layout.ts';
import { silentLog } from '../support/logs.ts';
import { noChaos } from './chaos-transport.ts';
import type { CheckerContext } from './checker-context.ts';
import { SimClients } from './clients.ts';
import { awaitConvergence, checkConverged, checkUsable, readAllKeys } from './convergence.ts';
import { checkHintHandoff } from './handoff-checker.ts';
import { LayoutChangeChecker, layoutsMatchDisk } from './layout-change-checker.ts';
import { LayoutTracker } from './layout-tracker.ts';
import { WriteLedger } from './ledger.ts';
import { checkMembership } from './membership.ts';
import { checkMerkleTrees } from './merkle-tree-check.ts';
import { Nemesis } from './nemesis.ts';
import { machineCount } from './plan.ts';
import type { SimPlan } from './plan-types.ts';
import { PurgeChecker } from './purge-checker.ts';
import { ReplicaInspector } from './replica-inspector.ts';
import { defaultWeight } from './ring-changes.ts';
import { SimRing } from './sim-ring.ts';
import { mayBeOrdered } from './unfenced.ts';

const { hashes } = createRealSystem(silentLog);
const maxLivenessMs = 120_000;
/** Maximum time between all owners confirming a record and a former owner deleting its copy. */
const confirmationWindowMs = 500;

export interface SimOutcome {
  readonly seed: number;
  /** Violations in the form `I2: text`. The first is usually the root cause. */
  readonly failures: readonly string[];
  readonly trace: readonly string[];
  readonly hash: string;
  readonly events: number;
  readonly virtualMs: number;
  /** How often rare states were reached. */
  readonly counts: ReadonlyMap<string, number>;
}

class Stopped extends Error {}

export async function simulate(plan: SimPlan): Promise<SimOutcome> {
  const ring = createRing(plan);
  const failures: string[] = [];
  const reportViolation = (invariant: string, text: string): void => {
    failures.push(`${invariant}: ${text}`);
    ring.trace.add('!!', `${invariant}: ${text}`);
  };
  const marks = new Map<string, number>();
  const mark = (name: string): void => {
    marks.set(name, (marks.get(name) ?? 0) + 1);
  };
  ring.onMark = mark;
  const clients = new SimClients(plan);
  const isPrompt = layoutsMatchDisk(plan);
  const ledger = new WriteLedger(clients, hashes.crc32, {
    siblingLimit: plan.siblingLimit,
    isOrdered: () => mayBeOrdered(plan),
    nowMs: () => ring.time.nowMs,
    mayDrop: (host, key, record) => {
      const node = ring.machines.findIndex((machine) => machine.host === host);
      // A clone's data does not count as a replica.
      if (node < 0) return true;
      // A node restored from a backup discards its data and rebuilds, if it has peers.
      if (ledger.restored.has(host) && layouts.minN > 1) return true;
      const isRedundant = (owners: readonly number[]): boolean =>
        !owners.includes(node) && (clients.anyDataLoss || copies.isSyncedOn(owners, key, record));
      const newest = isPrompt ? undefined : layouts.newest;
      const owners = newest ? layouts.ownersIn(newest, key) : layouts.ownersOf(key);
      const isOwner = newest ? owners.includes(node) : layouts.isOwner(node, key);
      if (isOwner) return purges.reap(host, key, record) || ledger.copied.has(host);
      mark('dropped by an old owner');
      // The owners may instead have confirmed the record just before the latest layout was chosen.
      return (
        isRedundant(owners) ||
        layouts
          .newestWithin(confirmationWindowMs)
          .some((one) => isRedundant(layouts.ownersIn(one, key)))
      );
    },
    onHintDeleted: (host, hint, record) => {
      checkHintHandoff(deps, clients, { host, hint, record });
    },
    onPruned: (host, key, gone) => purges.prune(host, key, gone),
    onNewSibling: (where, history, sibling) => purges.checkNewSibling(where, history, sibling),
    reportViolation,
    mark,
  });
  const onFirstRead = (layout: Layout): void => transitions.onFirstRead(layout);
  const layouts = new LayoutTracker(ring, { reportViolation, mark, onFirstRead });
  const copies = new ReplicaInspector(ring, ledger, plan.appendfsync === 'always');
  const purges = new PurgeChecker({ ring, ledger, copies, reportViolation, mark });
  const hasNoMessageFaults = Object.values(plan.chaos).every((value) => value === 0);
  const faultFreeSinceMs = (): number =>
    hasNoMessageFaults ? nemesis.faultFreeSinceMs : Number.POSITIVE_INFINITY;
  const deps = { ring, ledger, copies, layouts, faultFreeSinceMs, reportViolation, mark };
  const transitions = new LayoutChangeChecker(deps, plan);
  const checks: CheckerContext = { ...deps, transitions };
  const nemesis = new Nemesis(checks, clients);
  for (const [node, machine] of ring.machines.entries()) {
    const { host, disk } = machine;
    ledger.watch({ host, disk, hasLeft: () => isOut(ring, node) }, (changes) => {
      layouts.observeBatch(host, changes);
      for (const { key, row } of changes) {
        ring.trace.addToHash(key);
        if (row !== undefined) ring.trace.addToHash(row);
      }
    });
  }
  const unhandled = (error: unknown): void => reportViolation('fault', describeError(error));
  process.on('unhandledRejection', unhandled);
  const check = (): void => {
    if (failures.length > 0) throw new Stopped();
  };
  try {
    await ring.bootstrap();
    await clients.start(checks);
    ring.chaos = plan.chaos;
    nemesis.start(plan.actions);
    await advanceWithChecks(ring, plan.durationMs, check);
    ring.chaos = noChaos;
    nemesis.heal();
    clients.onConnectivityChange();
    const endMs = ring.time.nowMs + maxLivenessMs;
    await checkMembership(checks, nemesis, plan);
    check();
    await converge(checks, clients, () => {
      check();
      return ring.time.nowMs < endMs;
    });
    await awaitConvergence(checks);
    check();
    await readAllKeys(checks);
    check();
    await checkConverged(checks, clients, plan);
    check();
    await checkUsable(checks, clients, plan);
    // Skip this after data loss: a damaged record's Merkle leaf is corrected only when it is read.
    const node = ring.present[plan.seed % ring.present.length];
    if (node !== undefined && !clients.anyDataLoss) await checkMerkleTrees(checks, node);
  } catch (error) {
    if (!(error instanceof Stopped)) reportViolation('fault', describeError(error));
  } finally {
    process.off('unhandledRejection', unhandled);
  }
  const counts = await collectCounts(ring, clients, nemesis, marks);
  return {
    seed: plan.seed,
    failures,
    trace: ring.trace.lines,
    hash: ring.trace.digest(),
    events: ring.time.eventsRun,
    virtualMs: Math.round(ring.time.nowMs),
    counts,
  };
}

function createRing(plan: SimPlan): SimRing {
  const [n, r, w] = plan.quorum;
  return new SimRing(plan.seed, {
    nodes: plan.nodes,
    machines: machineCount(plan),
    quorum: plan.quorumByDb ? [n, 1, 1] : plan.quorum,
    offsetsMs: plan.offsetsMs,
    drifts: plan.drifts,
    directives: {
      partitions: String(plan.partitions),
      weight: String(defaultWeight),
      appendfsync: plan.appendfsync,
      'request-timeout-ms': String(plan.timeoutMs),
      'quorum-strict': plan.strict ? 'yes' : 'no',
      'sibling-limit': String(plan.siblingLimit),
      ...(plan.quorumByDb && { 'quorum-db': `0 ${r} ${w}` }),
    },
  });
}

/** True if the node has left the ring or was removed. */
function isOut(ring: SimRing, node: number): boolean {
  return !ring.isPresent(node) && ring.at(node).incarnation > 0;
}

function describeError(error: unknown): string {
  return error instanceof Error ? (error.stack ?? error.message) : String(error);
}

/** Advances time by `durationMs`, calling `check` every 50 ms. */
async function advanceWithChecks(
  ring: SimRing,
  durationMs: number,
  check: () => void,
): Promise<void> {
  const endMs = ring.time.nowMs + durationMs;
  while (ring.time.nowMs < endMs) {
    await ring.time.advance(Math.min(50, endMs - ring.time.nowMs));
    check();
  }
}

/** Waits until all nodes are up, all requests are done and no hints remain (I4, I6, I14). */
async function converge(
  { ring, copies, layouts, ledger, reportViolation }: CheckerContext,
  clients: SimClients,
  shouldContinue: () => boolean,
): Promise<void> {
  const findProblem = async (): Promise<string | undefined> => {
    if (clients.open > 0) return `${clients.open} operations are still in flight`;
    for (const node of ring.present) {
      const { isUp, host, startError } = ring.at(node);
      if (!isUp) return `${host} is not up: ${startError ?? 'no error'}`;
      const info = await ring.info(node);
      if (Number(info.get('members_up')) !== ring.present.length)
        return `${host} does not see all members as up`;
      if (info.get('storage_state') === 'fenced') return `${host} is fenced`;
      if (Number(info.get('hints_pending')) > 0) return `${host} holds hints`;
      const unownedKey = [...ledger.keys.keys()].find((key) => {
        return !layouts.isOwner(node, key) && copies.isHeldBy(node, key);
      });
      if (unownedKey !== undefined) return `${host} holds ${unownedKey}, which it does not own`;
    }
    return copies.countHints() > 0 ? `${copies.countHints()} hints are on the disks` : undefined;
  };
  let problem = await findProblem();
  while (problem !== undefined && shouldContinue()) {
    await ring.time.advance(200);
    problem = await findProblem();
  }
  if (problem !== undefined)
    reportViolation('I6', `${problem}, ${maxLivenessMs} ms after everything healed`);
}

async function collectCounts(
  ring: SimRing,
  clients: SimClients,
  nemesis: Nemesis,
  marks: ReadonlyMap<string, number>,
): Promise<ReadonlyMap<string, number>> {
  const counts = new Map<string, number>([...Object.entries(clients.outcomeCounts), ...marks]);
  for (const [kind, count] of nemesis.injected) counts.set(`fault ${kind}`, count);
  const wanted = ['writes_sloppy', 'writes_uncertain', 'hints_delivered', 'read_repairs'];
  const more = [
    'forwards',
    'reads_with_siblings',
    'epoch_renewals',
    'second_rounds',
    'suspicions_refuted',
  ];
  for (const node of ring.present) {
    const info = await ring.info(node).catch(() => new Map<string, string>());
    for (const name of [...wanted, ...more]) {
      counts.set(name, (counts.get(name) ?? 0) + Number(info.get(name) ?? 0));
    }
  }
  return counts;
}
