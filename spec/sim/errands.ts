/**
 * The shared harness for application workloads such as carts.ts and transfers.ts. Clients run
 * against a small ring while faults are injected, and the result is checked after the ring has
 * healed.
 */

import type { Random } from '../../lib/base/runtime/ports.ts';
import { antiEntropyKinds } from '../../lib/replication/antientropy/peer-kinds.ts';
import { coordinatorKinds } from '../../lib/replication/coordinator/common/peer-kinds.ts';
import { loseRows } from './lost-rows.ts';
import type { Status } from './people.ts';
import { describe } from './requests.ts';
import { type SeededRandom, stream } from './seeded-random.ts';
import type { Word } from './sim-connection.ts';
import { SimRing } from './sim-ring.ts';
import type { Outcome } from './simulate.ts';

export const nodes = 3;
/** Client timeout, which is longer than any request should take. */
const patienceMs = 8000;
/** How often a waiting client checks whether its node has crashed. */
const goneMs = 20;
const healMs = 130_000;

/**
 * How far ahead a node's timestamps may be after a crash. Concurrent writes are resolved by
 * timestamp, so a write can win over another that was made up to this much later.
 */
export const aheadMs = 10_000;

/** Time allowed for a key's metadata to be reconciled with concurrently changed elements. */
export const tidyMs = 15_000;

/** Time allowed for the ring to purge tombstones. */
const forgetMs = 200_000;

/** Runs `count` client operations against a node. */
type Client = (node: number, count: number) => Promise<void>;

const troubles = ['cut', 'cut', 'cut', 'crash', 'pause', 'damage', 'join', 'leave'] as const;

/** Returns a highly variable network delay, so that messages on different links are reordered. */
function unsteadyMs(random: Random): number {
  const most = random.below(5) === 0 ? 8000 : 400;
  return random.below(most) / 1000;
}

export interface Findings {
  readonly failures: readonly string[];
  readonly counts: ReadonlyMap<string, number>;
}

type Play = (errands: Errands, random: SeededRandom) => Promise<Findings>;

export interface RingKind {
  readonly members?: number;
  readonly quorum?: string;
  /** If false, hints are disabled and anti-entropy is blocked until all faults have ended. */
  readonly hasHints?: boolean;
}

/**
 * For even seeds, selects a ring with R = W = 1, so that both sides of a partition accept writes.
 */
export function splitRing(seed: number): RingKind {
  return seed % 2 === 0 ? { members: 4, quorum: '3 1 1' } : {};
}

/** Runs a workload on a new simulated ring. `name` selects the workload's random stream. */
export async function runErrands(
  seed: number,
  name: string,
  play: Play,
  { members = nodes, quorum = '3 2 2', hasHints = true }: RingKind = {},
): Promise<Outcome> {
  const random = stream(seed, name);
  const ring = new SimRing(seed, {
    nodes: members,
    machines: members + 1,
    directives: {
      ...{ partitions: '8', quorum },
      ...(!hasHints && { 'hint-quota-bytes': '0' }),
      appendfsync: random.chance(0.5) ? 'always' : 'everysec',
    },
    ...(random.chance(0.5) && { network: { delayMs: unsteadyMs } }),
  });
  const failures: string[] = [];
  let counts: Findings['counts'] = new Map();
  const unhandled = (error: unknown): void => void failures.push(`fault: ${describe(error)}`);
  process.on('unhandledRejection', unhandled);
  const startedMs = ring.time.nowMs;
  try {
    await ring.found();
    if (!hasHints) ring.withheld.add(antiEntropyKinds.roots);
    const errands = new Errands(ring, members);
    const found = await play(errands, random);
    failures.push(...found.failures);
    counts = new Map([...found.counts, ...errands.counts]);
  } catch (error) {
    unhandled(error);
  } finally {
    process.off('unhandledRejection', unhandled);
  }
  return {
    ...{ seed, failures, counts },
    trace: ring.trace.lines,
    hash: ring.trace.digest(),
    events: ring.time.eventsRun,
    virtualMs: ring.time.nowMs - startedMs,
  };
}

export type Requests = readonly (readonly Word[])[];

/** Maximum number of characters of a reply to include in the trace. */
const tracedMax = 500;

function shown(word: Word): string {
  return Buffer.isBuffer(word) ? `(${word.length} bytes)` : `${word}`;
}

export class Errands {
  readonly ring: SimRing;
  /** Counts of rare faults, for coverage. */
  readonly counts = new Map<string, number>();
  /** Initial number of members. */
  readonly #members: number;
  /**
   * The only node allowed to lose rows. With two such nodes, a record could lose all its replicas.
   */
  #damaged: number | undefined;
  #isChanged = false;

  constructor(ring: SimRing, members: number) {
    this.ring = ring;
    this.#members = members;
  }

  /** True if every read sees every acknowledged write, in a ring from `ringOptionsFor`. */
  get doQuorumsOverlap(): boolean {
    return this.#members === nodes && this.#damaged === undefined;
  }

  /**
   * Runs several clients under up to four faults. A few runs repeat this after tombstones are
   * purged.
   */
  async visit(random: SeededRandom, client: Client): Promise<void> {
    await this.#amidTrouble(random, client);
    if (!random.chance(0.03)) return;
    await this.ring.time.advance(forgetMs);
    await this.#amidTrouble(random, client);
  }

  async #amidTrouble(random: SeededRandom, client: Client): Promise<void> {
    const clients = Array.from({ length: random.between(3, 6) }, (_, at) => at % this.#members);
    const lasting = Promise.all(clients.map((node) => client(node, random.between(4, 14))));
    for (let trouble = random.below(5); trouble > 0; trouble -= 1) {
      await this.ring.time.advance(random.between(50, 1500));
      this.#trouble(random);
    }
    await this.ring.time.run(lasting);
  }

  /** Injects one random temporary fault or membership change. */
  #trouble(random: SeededRandom): void {
    const node = random.below(this.#members);
    const forMs = random.between(50, 4000);
    const kind = random.pick(troubles);
    const { isUp, paused } = this.ring.at(node);
    if (kind === 'cut') this.cutOff(this.#sideOf(node), forMs);
    else if (kind === 'join') this.join(forMs);
    else if (!isUp || paused) return;
    else if (kind === 'damage') this.damage(node, forMs, random);
    else this[kind](node, forMs);
  }

  /** Returns the nodes to isolate: `node` alone, or half of a four-member ring. */
  #sideOf(node: number): readonly number[] {
    return this.#members === 4 ? [node, (node + 1) % this.#members] : [node];
  }

  sleep(ms: number): Promise<undefined> {
    return new Promise((resolve) => {
      this.ring.time.timers().after(ms, () => resolve(undefined));
    });
  }

  /** Resolves once the node accepts clients. */
  async untilUp(node: number): Promise<void> {
    while (!this.ring.at(node).isUp) await this.sleep(50);
  }

  /**
   * Sends requests sequentially on a new connection. After a timeout or a crash of the node, the
   * reply is undefined and the remaining requests are skipped.
   */
  async ask(node: number, requests: Requests): Promise<readonly unknown[]> {
    const session = this.ring.session(node);
    const wait = { untilMs: this.ring.time.nowMs + patienceMs };
    const isOver = this.#untilGone(node, wait);
    const fromMs = this.ring.time.nowMs.toFixed(3);
    const replies: unknown[] = [];
    for (const words of requests) {
      if (!this.ring.at(node).isUp) break;
      const answer = this.ring.begin(node, session, ...words).then(undefined, () => undefined);
      const reply = await Promise.race([answer, isOver]);
      replies.push(reply);
      if (reply === undefined) break;
    }
    wait.untilMs = 0;
    const asked = requests.map((words) => words.map(shown).join(' ')).join(', ');
    const last = JSON.stringify(replies.at(-1))?.slice(0, tracedMax);
    this.ring.trace.add(`n${node + 1}`, `${asked} -> ${last}, sent at ${fromMs}`);
    return replies;
  }

  async #untilGone(node: number, wait: { readonly untilMs: number }): Promise<undefined> {
    const { lives } = this.ring.at(node);
    while (this.ring.at(node).lives === lives && this.ring.time.nowMs < wait.untilMs) {
      await this.sleep(goneMs);
    }
  }

  /** Partitions the given nodes from all others for `forMs`. */
  cutOff(side: readonly number[], forMs: number): void {
    const { ring } = this;
    const others = [...ring.machines.keys()].filter((node) => !side.includes(node));
    const links = side.flatMap((node) =>
      others.flatMap((other) => [[node, other] as const, [other, node] as const]),
    );
    for (const [from, to] of links) ring.cut(from, to);
    ring.time.timers().after(forMs, () => {
      for (const [from, to] of links) ring.mend(from, to);
    });
  }

  /** Kills a node and restarts it after `forMs`. */
  crash(node: number, forMs: number, kind: 'process' | 'power' = 'process'): void {
    const { ring } = this;
    ring.crash(node, kind);
    ring.time.timers().after(forMs, () => this.#startAgain(node));
  }

  /** Like `crash`, but the node restarts with missing or corrupt records. */
  damage(node: number, forMs: number, random: SeededRandom): void {
    this.crash(node, forMs);
    if (this.#damaged !== undefined) return;
    this.#damaged = node;
    this.counts.set('rows lost', loseRows(this.ring, node, random));
  }

  /** Adds the spare machine to the ring. */
  join(fillMs: number): void {
    const { ring } = this;
    if (!this.#beginChange(fillMs)) return;
    this.counts.set('joins', 1);
    void ring.join(ring.machines.length - 1, ring.present);
  }

  /**
   * Asks a node to leave, which the ring may refuse. Its process keeps running until the run ends.
   */
  leave(node: number, fillMs: number): void {
    if (this.#beginChange(fillMs)) void this.ask(node, [['DYN.RING', 'LEAVE', `n${node + 1}`]]);
  }

  /**
   * Starts the run's only membership change, or returns false if one has already started. Partition
   * transfers are blocked for `transferDelayMs`, so new owners receive only new writes at first.
   */
  #beginChange(fillMs: number): boolean {
    if (this.#isChanged) return false;
    this.#isChanged = true;
    const { withheld, time } = this.ring;
    withheld.add(coordinatorKinds.transfer);
    time.timers().after(fillMs, () => withheld.delete(coordinatorKinds.transfer));
    return true;
  }

  /** Stops a node cleanly and restarts it after `forMs`. */
  restart(node: number, forMs = 0): void {
    const away = this.ring.stop(node).then(() => this.sleep(forMs));
    void away.then(() => this.#startAgain(node));
  }

  /** Starts a node, unless `healAndConverge` has already done so. */
  #startAgain(node: number): void {
    if (this.ring.at(node).state === 'down' && this.ring.isPresent(node))
      void this.ring.start(node);
  }

  pause(node: number, forMs: number): void {
    const { ring } = this;
    ring.pause(node);
    ring.time.timers().after(forMs, () => ring.resume(node));
  }

  /**
   * Ends all faults and polls every node until all give the same result twice in a row. Returns
   * that result, or undefined on timeout.
   */
  async settled(ask: (node: number) => Promise<string>): Promise<string | undefined> {
    const { ring } = this;
    await this.#endTrouble();
    const endMs = ring.time.nowMs + healMs;
    let before: string | undefined;
    for (;;) {
      const answers: string[] = [];
      for (const node of ring.present) answers.push(await ring.time.run(ask(node)));
      const isRefused = answers.some((answer) => /UNAVAILABLE|CLUSTERDOWN/.test(answer));
      const isAlike = new Set(answers).size === 1 && !isRefused;
      if (isAlike && answers[0] === before) return before;
      if (ring.time.nowMs >= endMs) return undefined;
      before = isAlike ? answers[0] : undefined;
      await ring.time.advance(1000);
    }
  }

  async #endTrouble(): Promise<void> {
    const { ring } = this;
    ring.withheld.clear();
    for (const a of ring.machines.keys()) for (const b of ring.machines.keys()) ring.mend(a, b);
    const areUp = (): boolean => {
      for (const node of ring.present) {
        if (ring.at(node).paused) ring.resume(node);
        this.#startAgain(node);
      }
      return ring.present.every((node) => ring.at(node).isUp);
    };
    await ring.until(areUp, healMs, 'all nodes are up');
    if (this.#isChanged)
      await ring.until(() => this.#isAtRest(), healMs, 'the layout change has finished');
  }

  /**
   * True if no node reports a layout change in progress. Stops any node that has finished leaving.
   */
  async #isAtRest(): Promise<boolean> {
    const { ring } = this;
    const { present } = ring;
    for (const node of present) {
      const status = (await ring.run(node, 'DYN.RING', 'STATUS')) as Status;
      if (status.transition > 0) return false;
      if (!/has left its ring/.test(`${await ring.run(node, 'DBSIZE')}`)) continue;
      this.counts.set('leaves', 1);
      ring.leave(node);
      await ring.time.run(ring.stop(node));
    }
    return true;
  }
}
