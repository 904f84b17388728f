/**
 * Runs one plan in two phases. In the safety phase, clients and faults run concurrently under the
 * checkers. In the liveness phase, all faults are healed and writes stop; hints must then drain and
 * the owners must converge.
 */

import { createRealSystem } from '../../lib/base/runtime/system.ts';
import type { Layout } from '../../lib/model/ring/layout.ts';
import { silentLog } from '../support/logs.ts';
import { noChaos } from './chaos-transport.ts';
import { Clients } from './clients.ts';
import { awaitEqual, checkConverged, checkUsable, readEverything } from './convergence.ts';
import { Copies } from './copies.ts';
import { Forgetting } from './forgetting.ts';
import { checkHandedOver } from './handovers.ts';
import { Layouts } from './layouts.ts';
import { Ledger } from './ledger.ts';
import { checkMembership } from './membership.ts';
import { Nemesis } from './nemesis.ts';
import { machinesOf, type Plan } from './plan.ts';
import { usualWeight } from './ring-changes.ts';
import type { Referee } from './running.ts';
import { SimRing } from './sim-ring.ts';
import { hasPromptTables, Transitions } from './transitions.ts';
import { checkTrees } from './tree-check.ts';

const { hashes } = createRealSystem(silentLog);
const livenessMsMax = 120_000;
/** Maximum time between all owners confirming a record and a former owner deleting its copy. */
const saidMs = 500;

export interface Outcome {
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

export async function simulate(plan: Plan): Promise<Outcome> {
  const ring = ringOf(plan);
  const failures: string[] = [];
  const complain = (invariant: string, text: string): void => {
    failures.push(`${invariant}: ${text}`);
    ring.trace.add('!!', `${invariant}: ${text}`);
  };
  const marks = new Map<string, number>();
  const mark = (name: string): void => {
    marks.set(name, (marks.get(name) ?? 0) + 1);
  };
  ring.onMark = mark;
  const clients = new Clients(plan);
  const isPrompt = hasPromptTables(plan);
  const ledger = new Ledger(clients, hashes.crc32, {
    siblingLimit: plan.siblingLimit,
    nowMs: () => ring.time.nowMs,
    mayDrop: (host, key, record) => {
      const node = ring.machines.findIndex((machine) => machine.host === host);
      // A clone's data does not count as a replica.
      if (node < 0) return true;
      // A node restored from a backup discards its data and rebuilds, if it has peers.
      if (ledger.restored.has(host) && layouts.leastN > 1) return true;
      const isSpare = (owners: readonly number[]): boolean =>
        !owners.includes(node) && (clients.anyRobbed || copies.areOn(owners, key, record));
      const newest = isPrompt ? undefined : layouts.newest;
      const owners = newest ? layouts.ownersIn(newest, key) : layouts.ownersOf(key);
      const isOwner = newest ? owners.includes(node) : layouts.isOwner(node, key);
      if (isOwner) return forgetting.reap(host, key, record) || ledger.copied.has(host);
      mark('dropped by an old owner');
      // The owners may instead have confirmed the record just before the latest layout was chosen.
      return (
        isSpare(owners) ||
        layouts.newestWithin(saidMs).some((one) => isSpare(layouts.ownersIn(one, key)))
      );
    },
    handedOver: (host, hint, record) => {
      checkHandedOver(parties, clients, { host, hint, record });
    },
    pruned: (host, key, gone) => forgetting.prune(host, key, gone),
    appears: (where, history, sibling) => forgetting.appears(where, history, sibling),
    complain,
    mark,
  });
  const isRead = (layout: Layout): void => transitions.isRead(layout);
  const layouts = new Layouts(ring, { complain, mark, isRead });
  const copies = new Copies(ring, ledger, plan.appendfsync === 'always');
  const forgetting = new Forgetting({ ring, ledger, copies, complain, mark });
  const isCalm = Object.values(plan.chaos).every((value) => value === 0);
  const calmSinceMs = (): number => (isCalm ? nemesis.calmSinceMs : Number.POSITIVE_INFINITY);
  const parties = { ring, ledger, copies, layouts, calmSinceMs, complain, mark };
  const transitions = new Transitions(parties, plan);
  const referee: Referee = { ...parties, transitions };
  const nemesis = new Nemesis(referee, clients);
  for (const [node, machine] of ring.machines.entries()) {
    const { host, disk } = machine;
    ledger.watch({ host, disk, isOut: () => isOut(ring, node) }, (changes) => {
      layouts.note(host, changes);
      for (const { key, row } of changes) {
        ring.trace.mix(key);
        if (row !== undefined) ring.trace.mix(row);
      }
    });
  }
  const unhandled = (error: unknown): void => complain('fault', describe(error));
  process.on('unhandledRejection', unhandled);
  const check = (): void => {
    if (failures.length > 0) throw new Stopped();
  };
  try {
    await ring.found();
    await clients.start(referee);
    ring.chaos = plan.chaos;
    nemesis.start(plan.actions);
    await passing(ring, plan.durationMs, check);
    ring.chaos = noChaos;
    nemesis.heal();
    clients.reshaped();
    const endMs = ring.time.nowMs + livenessMsMax;
    await checkMembership(referee, nemesis, plan);
    check();
    await converge(referee, clients, () => {
      check();
      return ring.time.nowMs < endMs;
    });
    await awaitEqual(referee);
    check();
    await readEverything(referee);
    check();
    await checkConverged(referee, clients, plan);
    check();
    await checkUsable(referee, clients, plan);
    // Skip this after data loss: a damaged record's Merkle leaf is corrected only when it is read.
    const node = ring.present[plan.seed % ring.present.length];
    if (node !== undefined && !clients.anyRobbed) await checkTrees(referee, node);
  } catch (error) {
    if (!(error instanceof Stopped)) complain('fault', describe(error));
  } finally {
    process.off('unhandledRejection', unhandled);
  }
  const counts = await gather(ring, clients, nemesis, marks);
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

function ringOf(plan: Plan): SimRing {
  const [n, r, w] = plan.quorum;
  return new SimRing(plan.seed, {
    nodes: plan.nodes,
    machines: machinesOf(plan),
    quorum: plan.quorumByDb ? [n, 1, 1] : plan.quorum,
    offsetsMs: plan.offsetsMs,
    drifts: plan.drifts,
    directives: {
      partitions: String(plan.partitions),
      weight: String(usualWeight),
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
  return !ring.isPresent(node) && ring.at(node).lives > 0;
}

function describe(error: unknown): string {
  return error instanceof Error ? (error.stack ?? error.message) : String(error);
}

/** Advances time by `durationMs`, calling `check` every 50 ms. */
async function passing(ring: SimRing, durationMs: number, check: () => void): Promise<void> {
  const endMs = ring.time.nowMs + durationMs;
  while (ring.time.nowMs < endMs) {
    await ring.time.advance(Math.min(50, endMs - ring.time.nowMs));
    check();
  }
}

/** Waits until all nodes are up, all requests are done and no hints remain (I4, I6, I14). */
async function converge(
  { ring, copies, layouts, ledger, complain }: Referee,
  clients: Clients,
  goesOn: () => boolean,
): Promise<void> {
  const lacks = async (): Promise<string | undefined> => {
    if (clients.open > 0) return `${clients.open} operations are still in flight`;
    for (const node of ring.present) {
      const { isUp, host, startError } = ring.at(node);
      if (!isUp) return `${host} is not up: ${startError ?? 'no error'}`;
      const info = await ring.info(node);
      if (Number(info.get('members_up')) !== ring.present.length)
        return `${host} does not see all members as up`;
      if (info.get('storage_state') === 'fenced') return `${host} is fenced`;
      if (Number(info.get('hints_pending')) > 0) return `${host} holds hints`;
      const alien = [...ledger.keys.keys()].find((key) => {
        return !layouts.isOwner(node, key) && copies.isHeldBy(node, key);
      });
      if (alien !== undefined) return `${host} holds ${alien}, which it does not own`;
    }
    return copies.hints() > 0 ? `${copies.hints()} hints are on the disks` : undefined;
  };
  let lack = await lacks();
  while (lack !== undefined && goesOn()) {
    await ring.time.advance(200);
    lack = await lacks();
  }
  if (lack !== undefined) complain('I6', `${lack}, ${livenessMsMax} ms after everything healed`);
}

async function gather(
  ring: SimRing,
  clients: Clients,
  nemesis: Nemesis,
  marks: ReadonlyMap<string, number>,
): Promise<ReadonlyMap<string, number>> {
  const counts = new Map<string, number>([...Object.entries(clients.ends), ...marks]);
  for (const [kind, count] of nemesis.done) counts.set(`fault ${kind}`, count);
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
