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
import { withoutFlushed } from '../../lib/model/causal/visible.ts';
import type { Clients } from './clients.ts';
import { contentOf, dotName } from './dots.ts';
import { isOverlaid } from './overlaid.ts';
import type { Plan } from './plan.ts';
import { isError } from './requests.ts';
import type { Referee } from './running.ts';
import type { Word } from './sim-connection.ts';
import type { SimRing } from './sim-ring.ts';

/** Time allowed for convergence. All owners run anti-entropy at least once a minute. */
const equalWithinMs = 100_000;
const lookMs = 200;
const readableWithinMs = 15_000;
/** Extra time allowed for outstanding request timers to fire. */
const idleAfterMs = 2000;
/** Maximum pending events per idle node: periodic timers and frames in flight. */
const eventsPerNodeMax = 32;
/** Allowance per terminated process, whose long timers stay queued although they never run. */
const eventsPerLifeMax = 4;

/**
 * Waits for anti-entropy to make the replicas equal. Sends no reads, so read repair cannot help.
 */
export async function awaitEqual({ ring, ledger, layouts, complain }: Referee): Promise<void> {
  const endMs = ring.time.nowMs + equalWithinMs;
  const differing = (): string | undefined => {
    return [...ledger.keys.keys()].find((key) => !areEqual({ ring, ledger, layouts }, key));
  };
  let key = differing();
  while (key !== undefined && ring.time.nowMs < endMs) {
    await ring.time.advance(lookMs);
    key = differing();
  }
  if (key === undefined) return;
  const texts = heldBy({ ring, ledger, layouts }, key).map(textOf).join(' / ');
  complain('I4', `the owners of ${key} still differ after ${equalWithinMs} ms: ${texts}`);
}

/** Reads every key with R = N through each of its owners. */
export async function readEverything({ ring, ledger, layouts, complain }: Referee): Promise<void> {
  for (const key of ledger.keys.keys()) {
    for (const node of layouts.ownersOf(key)) {
      const reply = await askHealed(ring, node, ['DYN.GET', key, 'R', layouts.leastN], isError);
      if (typeof reply === 'string') {
        complain('I22', `n${node + 1} cannot read ${key} in a healed ring: ${reply}`);
      }
    }
  }
}

/** Retries a command while `shouldRetry` holds, because a broken link takes a timeout to detect. */
export async function askHealed(
  ring: SimRing,
  node: number,
  words: readonly Word[],
  willNotDo: (reply: unknown) => boolean,
): Promise<unknown> {
  const endMs = ring.time.nowMs + readableWithinMs;
  let reply = await ring.run(node, ...words);
  while (willNotDo(reply) && ring.time.nowMs < endMs) {
    await ring.time.advance(lookMs);
    reply = await ring.run(node, ...words);
  }
  return reply;
}

export async function checkConverged(
  referee: Referee,
  clients: Clients,
  plan: Plan,
): Promise<void> {
  for (const key of referee.ledger.keys.keys()) {
    const record = agreed(referee, key);
    checkAcknowledged(referee, clients, plan, key, record);
    if (clients.coldKeys.includes(key)) checkCold(referee, clients, key, record);
    countSurvivors(referee, clients, key, record);
    if (record.siblings.every(({ expireAtMs }) => expireAtMs === 0)) {
      await checkSameAnswer(referee, key);
    }
  }
}

type Parties = Pick<Referee, 'ring' | 'ledger' | 'layouts'>;

/** Returns each owner's record of the key, without flushed siblings. */
function heldBy({ ring, ledger, layouts }: Parties, key: string): readonly Record[] {
  const name = ledger.dataNameOf(key) ?? '';
  return layouts.ownersOf(key).map((node) => {
    const held = ledger.decode(name, ring.at(node).disk.rows.get(name))?.record ?? emptyRecord;
    return withoutFlushed(held, ledger.flushedUpTo);
  });
}

function areEqual(parties: Parties, key: string): boolean {
  return new Set(heldBy(parties, key).map(textOf)).size === 1;
}

function agreed(referee: Referee, key: string): Record {
  const records = heldBy(referee, key);
  const texts = records.map(textOf);
  if (new Set(texts).size > 1) {
    referee.complain('I4', `the owners of ${key} differ: ${texts.join(' / ')}`);
  }
  return records[0] ?? emptyRecord;
}

function textOf({ vv, siblings }: Record): string {
  return `[${vv.map(dotName).join(' ')}] ${siblings.map((sibling) => `${dotName(sibling.dot)}=${contentOf(sibling)}`)}`;
}

function checkAcknowledged(
  { ledger, copies, complain }: Referee,
  clients: Clients,
  plan: Plan,
  key: string,
  record: Record,
): void {
  const history = ledger.historyOf(key);
  const isLive = (dot: { actor: number; stamp: number }): boolean =>
    record.siblings.some((sibling) => dotName(sibling.dot) === dotName(dot));
  for (const { id } of clients.writers(key, 'acknowledged')) {
    const writes = history.of(id);
    if (clients.isFlushed(writes) || writes.some((write) => copies.excused.has(write))) continue;
    if (writes.length === 0 && isOverlaid(ledger, clients, id, key)) continue;
    const kept = writes.filter(({ dot }) => coversDot(record.vv, dot));
    if (kept.length === 0) {
      complain('I1', `#${id} on ${key} was acknowledged but is missing from the version vector`);
    } else if (!kept.some((write) => isLive(write.dot) || history.explains(write, record.vv))) {
      complain('I1', `#${id} on ${key} was acknowledged but disappeared without being superseded`);
    }
  }
  for (const context of clients.removed(key)) {
    const risen = record.siblings.find(({ dot }) => coversDot(context, dot));
    if (risen !== undefined && !copies.excused.has(context)) {
      complain(
        'I5',
        `${dotName(risen.dot)} of ${key} was deleted but is still present (${plan.seed})`,
      );
    }
  }
}

/** Checks that a key written before the run survived all data movement, unless a flush ran. */
function checkCold(
  { ledger, copies, complain }: Referee,
  clients: Clients,
  key: string,
  { siblings }: Record,
): void {
  const { writes } = ledger.historyOf(key);
  if (clients.anyFlush || siblings.length > 0) return;
  if (!writes.some((write) => copies.excused.has(write))) complain('I1', `${key} was lost`);
}

function countSurvivors(
  { ledger, mark }: Referee,
  clients: Clients,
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
  { ring, ledger, complain }: Referee,
  clients: Clients,
  plan: Plan,
): Promise<void> {
  const keys = [...ledger.keys.keys()];
  clients.checkIdle();
  const visible: string[] = [];
  for (const key of keys) {
    const value = await askHealed(ring, some(ring.present, 0), ['GET', key], isError);
    if (typeof value === 'string') visible.push(key);
  }
  const mayExpire = plan.operations.some(({ kind }) => kind === 'expire');
  for (const node of mayExpire ? [] : ring.present) {
    const shown = (await askHealed(ring, node, ['KEYS', '*'], isError)) as string[];
    // DBSIZE is an estimate while any member is not responding.
    const isOff = (count: unknown): boolean => count !== visible.length;
    const size = await askHealed(ring, node, ['DBSIZE'], isOff);
    if (isError(shown) || [...shown].sort().join(' ') !== [...visible].sort().join(' ')) {
      complain('scan', `KEYS on n${node + 1} returned ${shown}, expected ${visible.join(' ')}`);
    }
    if (size !== visible.length)
      complain('scan', `DBSIZE on n${node + 1} returned ${size}, but the keys are ${visible}`);
  }
  for (const node of ring.present) {
    const key = keys[node];
    if (key === undefined) continue;
    const connection = ring.connect(node);
    const requests = [['multi'], ['persist', key], ['exec']];
    const sent = requests.map(([word = '', ...args]) => connection.send(word, ...args));
    const answers = await ring.time.run(Promise.all(sent));
    const answer = answers.at(-1);
    // A node with a skewed clock refuses writes by design.
    const isMeant = answers.some((one) => String(one).includes('the clock of this node'));
    if (!Array.isArray(answer) && !isMeant)
      complain('I22', `n${node + 1} cannot change ${key}: ${answer}`);
  }
  const lives = ring.machines.reduce((sum, machine) => sum + machine.lives, 0);
  const eventsMax = eventsPerNodeMax * ring.present.length + eventsPerLifeMax * lives;
  const isBusy = (): boolean => ring.time.eventsPending > eventsMax;
  const endMs = ring.time.nowMs + plan.timeoutMs + idleAfterMs + plan.chaos.delayMaxMs;
  while (isBusy() && ring.time.nowMs < endMs) await ring.time.advance(lookMs);
  if (isBusy()) {
    complain('I14', `${ring.time.eventsPending} timers are pending in an idle ring`);
  }
}

function some(nodes: readonly number[], at: number): number {
  return nodes[at % nodes.length] ?? 0;
}

async function checkSameAnswer({ ring, complain }: Referee, key: string): Promise<void> {
  const answers: unknown[] = [];
  for (const node of ring.present) {
    answers.push(await askHealed(ring, node, ['GET', key], isError));
  }
  if (new Set(answers).size > 1) complain('I17', `${key} reads as ${answers.join(', ')}`);
}
