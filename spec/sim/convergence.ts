/**
 * Checks the invariants that must hold once all faults have ended.
 *
 *   I1   every acknowledged write is in the version vector, and its value is present unless a
 *        causally later write replaced it
 *   I4   all owners hold equal records
 *   I5   no value covered by an acknowledged delete is present
 *   I17  every node gives the same reply
 */

import { emptyRecord, type Record } from '../../lib/model/causal/record.ts';
import { coversDot } from '../../lib/model/causal/version-vector.ts';
import { withoutFlushed } from '../../lib/model/causal/visibility.ts';
import type { CheckerContext } from './checker-context.ts';
import type { SimClients } from './clients.ts';
import { formatDot, siblingContent } from './key-history.ts';
import { isOverwrittenInBatch, isReplacedInProposal } from './overlaid.ts';
import type { SimPlan } from './plan-types.ts';
import { isError } from './requests.ts';
import type { CommandArg } from './sim-connection.ts';
import type { SimRing } from './sim-ring.ts';
import { mayBeOrdered } from './unfenced.ts';

/** Time allowed for convergence. All owners run anti-entropy at least once a minute. */
const convergenceTimeoutMs = 100_000;
const pollMs = 200;
const readableWithinMs = 15_000;
/** Extra time allowed for outstanding request timers to fire. */
const idleAfterMs = 2000;
/** Maximum pending events per idle node: periodic timers and frames in flight. */
const maxEventsPerNode = 32;
/** Allowance per terminated process, whose long timers stay queued although they never run. */
const maxEventsPerIncarnation = 4;

/**
 * Waits for anti-entropy to make the replicas equal. Sends no reads, so read repair cannot help.
 */
export async function awaitConvergence({
  ring,
  ledger,
  layouts,
  reportViolation,
}: CheckerContext): Promise<void> {
  const endMs = ring.time.nowMs + convergenceTimeoutMs;
  const differing = (): string | undefined => {
    return [...ledger.keys.keys()].find((key) => !areEqual({ ring, ledger, layouts }, key));
  };
  let key = differing();
  while (key !== undefined && ring.time.nowMs < endMs) {
    await ring.time.advance(pollMs);
    key = differing();
  }
  if (key === undefined) return;
  const texts = ownerRecords({ ring, ledger, layouts }, key).map(formatRecord).join(' / ');
  reportViolation(
    'I4',
    `the owners of ${key} still differ after ${convergenceTimeoutMs} ms: ${texts}`,
  );
}

/** Reads every key with R = N through each of its owners. */
export async function readAllKeys({
  ring,
  ledger,
  layouts,
  reportViolation,
}: CheckerContext): Promise<void> {
  for (const key of ledger.keys.keys()) {
    for (const node of layouts.ownersOf(key)) {
      const reply = await runWithRetries(ring, node, ['DYN.GET', key, 'R', layouts.minN], isError);
      if (typeof reply === 'string') {
        reportViolation('I22', `n${node + 1} cannot read ${key} in a healed ring: ${reply}`);
      }
    }
  }
}

/** Retries a command while `shouldRetry` holds, because a broken link takes a timeout to detect. */
export async function runWithRetries(
  ring: SimRing,
  node: number,
  words: readonly CommandArg[],
  shouldRetry: (reply: unknown) => boolean,
): Promise<unknown> {
  const endMs = ring.time.nowMs + readableWithinMs;
  let reply = await ring.run(node, ...words);
  while (shouldRetry(reply) && ring.time.nowMs < endMs) {
    await ring.time.advance(pollMs);
    reply = await ring.run(node, ...words);
  }
  return reply;
}

export async function checkConverged(
  checks: CheckerContext,
  clients: SimClients,
  plan: SimPlan,
): Promise<void> {
  for (const key of checks.ledger.keys.keys()) {
    const record = convergedRecord(checks, key);
    checkAcknowledged(checks, clients, plan, key, record);
    if (clients.coldKeys.includes(key)) checkCold(checks, clients, key, record);
    countSurvivors(checks, clients, key, record);
    if (record.siblings.every(({ expireAtMs }) => expireAtMs === 0)) {
      await checkSameReply(checks, key);
    }
  }
}

type Deps = Pick<CheckerContext, 'ring' | 'ledger' | 'layouts'>;

/** Returns each owner's record of the key, without flushed siblings. */
function ownerRecords({ ring, ledger, layouts }: Deps, key: string): readonly Record[] {
  const name = ledger.dataNameOf(key) ?? '';
  return layouts.ownersOf(key).map((node) => {
    const held = ledger.decode(name, ring.at(node).disk.rows.get(name))?.record ?? emptyRecord;
    return withoutFlushed(held, ledger.flushedUpTo);
  });
}

function areEqual(deps: Deps, key: string): boolean {
  return new Set(ownerRecords(deps, key).map(formatRecord)).size === 1;
}

function convergedRecord(checks: CheckerContext, key: string): Record {
  const records = ownerRecords(checks, key);
  const texts = records.map(formatRecord);
  if (new Set(texts).size > 1) {
    checks.reportViolation('I4', `the owners of ${key} differ: ${texts.join(' / ')}`);
  }
  return records[0] ?? emptyRecord;
}

function formatRecord({ vv, siblings }: Record): string {
  return `[${vv.map(formatDot).join(' ')}] ${siblings.map((sibling) => `${formatDot(sibling.dot)}=${siblingContent(sibling)}`)}`;
}

function checkAcknowledged(
  { ledger, copies, reportViolation }: CheckerContext,
  clients: SimClients,
  plan: SimPlan,
  key: string,
  record: Record,
): void {
  const history = ledger.historyOf(key);
  const isLive = (dot: { actor: number; timestamp: number }): boolean =>
    record.siblings.some((sibling) => formatDot(sibling.dot) === formatDot(dot));
  for (const { id } of clients.writers(key, 'acknowledged')) {
    const writes = history.writesOf(id);
    if (clients.isFlushed(writes) || writes.some((write) => copies.excused.has(write))) continue;
    if (writes.length === 0 && isOverwrittenInBatch(ledger, clients, id, key)) continue;
    if (writes.length === 0 && mayBeOrdered(plan) && isReplacedInProposal(ledger, clients, id, key))
      continue;
    const recorded = writes.filter(({ dot }) => coversDot(record.vv, dot));
    if (recorded.length === 0) {
      reportViolation(
        'I1',
        `#${id} on ${key} was acknowledged but is missing from the version vector`,
      );
    } else if (
      !recorded.some((write) => isLive(write.dot) || history.isSuperseded(write, record.vv))
    ) {
      reportViolation(
        'I1',
        `#${id} on ${key} was acknowledged but disappeared without being superseded`,
      );
    }
  }
  for (const context of clients.deleteContexts(key)) {
    const resurrected = record.siblings.find(({ dot }) => coversDot(context, dot));
    if (resurrected !== undefined && !copies.excused.has(context)) {
      reportViolation(
        'I5',
        `${formatDot(resurrected.dot)} of ${key} was deleted but is still present (${plan.seed})`,
      );
    }
  }
}

/** Checks that a key written before the run survived all data movement, unless a flush ran. */
function checkCold(
  { ledger, copies, reportViolation }: CheckerContext,
  clients: SimClients,
  key: string,
  { siblings }: Record,
): void {
  const { writes } = ledger.historyOf(key);
  if (clients.anyFlush || siblings.length > 0) return;
  if (!writes.some((write) => copies.excused.has(write))) reportViolation('I1', `${key} was lost`);
}

function countSurvivors(
  { ledger, mark }: CheckerContext,
  clients: SimClients,
  key: string,
  { siblings }: Record,
): void {
  const live = siblings.flatMap(({ dot }) => ledger.historyOf(key).find(dot)?.operations ?? []);
  for (const { id } of clients.writers(key, 'uncertain')) {
    if (live.includes(id)) mark('uncertain write that survived');
  }
}

/**
 * Checks that every node reports the same keyspace and accepts writes, and that finished requests
 * have not leaked slot locks, queue entries or timers (invariant I14).
 */
export async function checkUsable(
  { ring, ledger, reportViolation }: CheckerContext,
  clients: SimClients,
  plan: SimPlan,
): Promise<void> {
  const keys = [...ledger.keys.keys()];
  clients.checkIdle();
  const visible: string[] = [];
  for (const key of keys) {
    const value = await runWithRetries(ring, nodeAt(ring.present, 0), ['GET', key], isError);
    if (typeof value === 'string') visible.push(key);
  }
  const mayExpire = plan.operations.some(({ kind }) => kind === 'expire');
  for (const node of mayExpire ? [] : ring.present) {
    const listed = (await runWithRetries(ring, node, ['KEYS', '*'], isError)) as string[];
    // DBSIZE is an estimate while any member is not responding.
    const isWrong = (count: unknown): boolean => count !== visible.length;
    const size = await runWithRetries(ring, node, ['DBSIZE'], isWrong);
    if (isError(listed) || [...listed].sort().join(' ') !== [...visible].sort().join(' ')) {
      reportViolation(
        'scan',
        `KEYS on n${node + 1} returned ${listed}, expected ${visible.join(' ')}`,
      );
    }
    if (size !== visible.length)
      reportViolation(
        'scan',
        `DBSIZE on n${node + 1} returned ${size}, but the keys are ${visible}`,
      );
  }
  for (const node of ring.present) {
    const key = keys[node];
    if (key === undefined) continue;
    // Even an empty strict write needs disk space, and a node takes a moment to notice new space.
    await ring.until(
      async () => (await ring.info(node)).get('disk_full') !== '1',
      readableWithinMs,
      'the disk has space',
    );
    const connection = ring.connect(node);
    const requests = [['multi'], ['persist', key], ['exec']];
    const sent = requests.map(([word = '', ...args]) => connection.send(word, ...args));
    const replies = await ring.time.run(Promise.all(sent));
    const execReply = replies.at(-1);
    // A node with a skewed clock refuses writes by design.
    const isExpected = replies.some((one) => String(one).includes('the clock of this node'));
    if (!Array.isArray(execReply) && !isExpected)
      reportViolation('I22', `n${node + 1} cannot change ${key}: ${execReply}`);
  }
  const lives = ring.machines.reduce((sum, machine) => sum + machine.incarnation, 0);
  // A node that was removed from the ring may still be running.
  const running = ring.machines.filter(({ isUp }, at) => isUp || ring.present.includes(at)).length;
  const maxEvents = maxEventsPerNode * running + maxEventsPerIncarnation * lives;
  const isBusy = (): boolean => ring.time.eventsPending > maxEvents;
  const endMs = ring.time.nowMs + plan.timeoutMs + idleAfterMs + plan.chaos.delayMaxMs;
  while (isBusy() && ring.time.nowMs < endMs) await ring.time.advance(pollMs);
  if (isBusy()) {
    reportViolation('I14', `${ring.time.eventsPending} timers are pending in an idle ring`);
  }
}

function nodeAt(nodes: readonly number[], at: number): number {
  return nodes[at % nodes.length] ?? 0;
}

async function checkSameReply(
  { ring, reportViolation }: CheckerContext,
  key: string,
): Promise<void> {
  const replies: unknown[] = [];
  for (const node of ring.present) {
    replies.push(await runWithRetries(ring, node, ['GET', key], isError));
  }
  if (new Set(replies).size > 1) reportViolation('I17', `${key} reads as ${replies.join(', ')}`);
}
