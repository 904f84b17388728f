/**
 * What must be true of a ring that has healed.
 *
 *   I1   every acknowledged write is remembered, and its value lives unless a write that has seen it
 *        took its place
 *   I4   all owners hold equal records
 *   I5   nothing that an acknowledged delete has seen lives
 *   I17  every node answers the same
 */
import { emptyRecord, type Record } from '../../lib/model/causal/record.ts';
import { covered } from '../../lib/model/causal/version-vector.ts';
import { withoutFlushed } from '../../lib/model/causal/visible.ts';
import type { Clients } from './clients.ts';
import { contentOf, dotName } from './dots.ts';
import { isOverlaid } from './overlaid.ts';
import type { Plan } from './plan.ts';
import { isError } from './requests.ts';
import type { Referee } from './running.ts';
import type { Word } from './sim-connection.ts';
import type { SimRing } from './sim-ring.ts';

/** Everybody compares with everybody once a minute, whatever happens. */
const equalWithinMs = 100_000;
const lookMs = 200;
const readableWithinMs = 15_000;
/** Deadlines have passed by then. */
const idleAfterMs = 2000;
/** Pings, pulses, sweeps, looks, ticks and frames under way. */
const eventsPerNodeMax = 32;
/** What a process has set for much later is there after its death, and never runs. */
const eventsPerLifeMax = 4;

/** Nobody reads anything: anti-entropy alone makes the copies equal. */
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
  complain('I4', `the owners of ${key} differ ${equalWithinMs} ms later: ${texts}`);
}

/** With all N owners, through each of them. */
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

/** Again while the answer will not do: a link that lost bytes is found out by its silence. */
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

/** What each owner holds, flushed siblings taken out. */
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
    const kept = writes.filter(({ dot }) => covered(record.vv, dot));
    if (kept.length === 0) {
      complain('I1', `#${id} on ${key} was acknowledged and is not remembered`);
    } else if (!kept.some((write) => isLive(write.dot) || history.explains(write, record.vv))) {
      complain('I1', `#${id} on ${key} was acknowledged, is gone, and nobody superseded it`);
    }
  }
  for (const context of clients.removed(key)) {
    const risen = record.siblings.find(({ dot }) => covered(context, dot));
    if (risen !== undefined && !copies.excused.has(context)) {
      complain('I5', `${dotName(risen.dot)} of ${key} was deleted and lives (${plan.seed})`);
    }
  }
}

/** What was written before the run lives as long as nobody flushes, however it has moved. */
function checkCold(
  { ledger, copies, complain }: Referee,
  clients: Clients,
  key: string,
  { siblings }: Record,
): void {
  const { writes } = ledger.historyOf(key);
  if (clients.anyFlush || siblings.length > 0) return;
  if (!writes.some((write) => copies.excused.has(write))) complain('I1', `${key} is gone`);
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
 * The whole of the data as every node tells it, and whether anything is left that would hold up
 * later clients (I14): a gate, a queue, a timer for each request that ever was.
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
    // Of a member that does not answer it is an estimate.
    const isOff = (count: unknown): boolean => count !== visible.length;
    const size = await askHealed(ring, node, ['DBSIZE'], isOff);
    if (isError(shown) || [...shown].sort().join(' ') !== [...visible].sort().join(' ')) {
      complain('scan', `n${node + 1} shows ${shown}, there are ${visible.join(' ')}`);
    }
    if (size !== visible.length) complain('scan', `n${node + 1} counts ${size} of ${visible}`);
  }
  for (const node of ring.present) {
    const key = keys[node];
    if (key === undefined) continue;
    const connection = ring.connect(node);
    const requests = [['multi'], ['persist', key], ['exec']];
    const sent = requests.map(([word = '', ...args]) => connection.send(word, ...args));
    const answers = await ring.time.run(Promise.all(sent));
    const answer = answers.at(-1);
    // A node whose clock is wrong takes no writes.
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
    complain('I14', `${ring.time.eventsPending} timers run in an idle ring`);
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
