/** Judges a ring's health and whether a member may be restarted (rule: safe restart). */

import { countOf } from '../../base/units.ts';
import type { Layout } from '../../model/ring/layout.ts';
import type {
  HealthVerdict,
  NodeReport,
  PartitionHealth,
  RingReport,
  SharedPrefix,
} from './ring-report.ts';

const maxSummaryItems = 3;
const maxSharedPrefixes = 5;
const minSharedTransactions = 20;

export function isResponding({ state }: NodeReport): boolean {
  return state !== 'down' && state !== 'unreachable';
}

/** True if the node's replicas count toward quorums. */
export function isWorkingOwner(node: NodeReport): boolean {
  return isResponding(node) && node.vitals?.servesReplicas !== false;
}

/** `layout` is the one that serves reads. */
export function assessPartitions(
  { n, partitions, members, owners }: Layout,
  nodes: readonly NodeReport[],
  { r, w }: RingReport['quorum'],
): PartitionHealth {
  const working = new Set(nodes.filter(isWorkingOwner).map(({ id }) => id));
  const isWorking = members.map((id) => working.has(id));
  const needed = Math.min(n, Math.max(r, w));
  let underReplicated = 0;
  let unavailable = 0;
  for (let at = 0; at < owners.length; at += n) {
    const copies = owners.subarray(at, at + n).filter((owner) => isWorking[owner]).length;
    if (copies < n) underReplicated += 1;
    if (copies < needed) unavailable += 1;
  }
  return { total: partitions, underReplicated, unavailable };
}

export function judgeHealth(report: RingReport): HealthVerdict {
  const { nodes, partitions, detachedReason, liveImport } = report;
  if (detachedReason !== '') {
    const problems = [detachedReason];
    return { status: 'unavailable', summary: detachedReason, problems, restartBlockers: problems };
  }
  const outages = findOutages(report);
  const faults = [...outages, ...findNodeFaults(nodes)];
  if (partitions.underReplicated > partitions.unavailable) {
    faults.push(`${partitions.underReplicated} of ${partitions.total} partitions under-replicated`);
  }
  // This state outlasts the repair, so waiting for it to end would block restarts indefinitely.
  const damage = nodes
    .filter(({ vitals }) => vitals?.storageState === 'degraded')
    .map(({ name }) => `${name} has found lost or corrupt records`);
  const problems = [...faults, ...damage];
  if (liveImport?.error) problems.push(`the import is interrupted (${liveImport.error})`);
  const readOnly = liveImport ? [`read-only while importing from ${liveImport.source}`] : [];
  const activities = findActivities(report);
  const up = `${nodes.filter(isResponding).length} of ${countOf(nodes.length, 'node')} up`;
  return {
    status: outages.length > 0 ? 'unavailable' : problems.length > 0 ? 'degraded' : 'healthy',
    summary: [up, ...readOnly, ...abbreviate([...problems, ...activities])].join('; '),
    problems,
    restartBlockers: [...faults, ...activities, ...findUnknownHints(report)],
  };
}

/** Returns the key prefixes that cross-group transactions keep sharing, most frequent first. */
export function findSharedPrefixes({ nodes }: RingReport): readonly SharedPrefix[] {
  const totals = new Map<string, number>();
  for (const { prefix, transactions } of nodes.flatMap(
    ({ vitals }) => vitals?.crossGroupPrefixes ?? [],
  ))
    totals.set(prefix, (totals.get(prefix) ?? 0) + transactions);
  return [...totals]
    .map(([prefix, transactions]) => ({ prefix, transactions }))
    .filter(({ transactions }) => transactions >= minSharedTransactions)
    .sort((a, b) => b.transactions - a.transactions)
    .slice(0, maxSharedPrefixes);
}

/** Adds up the partition transfers of all nodes. */
export function totalTransfer({ nodes }: RingReport): NodeReport['transfer'] {
  return {
    done: nodes.reduce((sum, { transfer }) => sum + transfer.done, 0),
    total: nodes.reduce((sum, { transfer }) => sum + transfer.total, 0),
  };
}

function findOutages({ nodes, partitions, quorum }: RingReport): string[] {
  if (partitions.unavailable > 0) {
    return [`${partitions.unavailable} of ${partitions.total} partitions without a quorum`];
  }
  const working = nodes.filter(isWorkingOwner);
  if (working.every(({ vitals }) => vitals?.notReadyReason)) return ['no node is ready'];
  const writable = working.filter(({ vitals }) => !vitals?.isDiskFull).length;
  return writable < Math.min(quorum.n, quorum.w)
    ? ['too few nodes have disk space for writes']
    : [];
}

function findNodeFaults(nodes: readonly NodeReport[]): string[] {
  const absent = nodes.filter((node) => !isResponding(node));
  const faults = absent.map(({ name, state }) => `${name} is ${state}`);
  for (const { name, vitals } of nodes) {
    if (vitals === null) continue;
    if (vitals.hasLayoutConflict) faults.push(`${name} reports conflicting layouts`);
    if (vitals.storageState === 'fenced') faults.push(`${name} has fenced its storage`);
    if (vitals.isDiskFull) faults.push(`${name} has a full disk`);
    if (vitals.notReadyReason !== '')
      faults.push(`${name} is not ready (${vitals.notReadyReason})`);
    if (vitals.unreachableMembers > absent.length) {
      faults.push(`${name} cannot reach ${countOf(vitals.unreachableMembers, 'member')}`);
    }
  }
  return faults;
}

/** Describes background work that is normal, but must finish before a restart. */
function findActivities(report: RingReport): string[] {
  const all = report.nodes.flatMap(({ vitals }) => vitals ?? []);
  const { done, total } = totalTransfer(report);
  const activities: string[] = [];
  if (done < total) activities.push(`${done} of ${total} partition transfers done`);
  else if (!isLayoutSettled(report)) activities.push('a membership change is in progress');
  if (['downloading', 'loading'].includes(report.liveImport?.status ?? ''))
    activities.push('a snapshot is being imported');
  const hints = all.reduce((sum, vitals) => sum + vitals.hints, 0);
  if (hints > 0) activities.push(`${countOf(hints, 'hint')} pending`);
  return activities;
}

/** True if all responding members have finished the latest membership change. */
export function isLayoutSettled({ isChanging, ringVersion, nodes }: RingReport): boolean {
  const isBusy = ({ state, vitals }: NodeReport): boolean =>
    state === 'leaving' ||
    (vitals !== null && (vitals.isChanging || vitals.ringVersion !== ringVersion));
  return !isChanging && !nodes.some(isBusy);
}

/** A hint can count toward W only if the ring has more than N members. */
function findUnknownHints({ nodes, quorum }: RingReport): string[] {
  if (nodes.length <= quorum.n) return [];
  return nodes
    .filter((node) => isResponding(node) && node.vitals === null)
    .map(({ name }) => `${name} runs an older version, and its hints are unknown`);
}

function abbreviate(items: readonly string[]): readonly string[] {
  const omitted = items.length - maxSummaryItems;
  return omitted > 0 ? [...items.slice(0, maxSummaryItems), `${omitted} more`] : items;
}
