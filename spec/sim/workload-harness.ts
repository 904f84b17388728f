/**
 * The shared harness for application workloads such as carts.ts and transfers.ts. Clients run
 * against a small ring while faults are injected, and the result is checked after the ring has
 * healed.
 */

import type { Random } from '../../lib/base/runtime/interfaces.ts';
import { peerKinds } from '../../lib/cluster/transport/peer-messages.ts';
import { loseRows } from './lost-rows.ts';
import type { RingStatusReply } from './operator-commands.ts';
import { describeError } from './requests.ts';
import { randomStream, type SeededRandom } from './seeded-random.ts';
import type { CommandArg } from './sim-connection.ts';
import type { SimRedis } from './sim-redis.ts';
import { SimRing } from './sim-ring.ts';
import type { SimOutcome } from './simulate.ts';

export const nodes = 3;
/** Client timeout, which is longer than any request should take. */
const clientTimeoutMs = 8000;
/** How often a waiting client checks whether its node has crashed. */
const crashPollMs = 20;
const healMs = 130_000;

/**
 * How far ahead a node's timestamps may be after a crash. Concurrent writes are resolved by
 * timestamp, so a write can win over another that was made up to this much later.
 */
export const maxTimestampLeadMs = 10_000;

/** Time allowed for a key's metadata to be reconciled with concurrently changed elements. */
export const reconcileMs = 15_000;

/** Time allowed for the ring to purge tombstones. */
const purgeMs = 200_000;

/** Runs `count` client operations against a node. */
type Client = (node: number, count: number) => Promise<void>;

const faultKinds = ['cut', 'cut', 'cut', 'crash', 'pause', 'damage', 'join', 'leave'] as const;

/** Returns a highly variable network delay, so that messages on different links are reordered. */
function jitteryDelayMs(random: Random): number {
  const most = random.below(5) === 0 ? 8000 : 400;
  return random.below(most) / 1000;
}

export interface WorkloadResult {
  readonly failures: readonly string[];
  readonly counts: ReadonlyMap<string, number>;
}

type Scenario = (harness: WorkloadHarness, random: SeededRandom) => Promise<WorkloadResult>;

export interface WorkloadRingOptions {
  /** A constant network delay, instead of a random one. */
  readonly delayMs?: number;
  readonly members?: number;
  readonly quorum?: string;
  readonly directives?: Readonly<Record<string, string>>;
  /** If false, hints are disabled and anti-entropy is blocked until all faults have ended. */
  readonly hasHints?: boolean;
  /** The server that REPLICAOF connects to. */
  readonly source?: SimRedis | undefined;
}

/**
 * For even seeds, selects a ring with R = W = 1, so that both sides of a partition accept writes.
 */
export function ringOptionsFor(seed: number): WorkloadRingOptions {
  return seed % 2 === 0 ? { members: 4, quorum: '3 1 1' } : {};
}

/** Runs a workload on a new simulated ring. `name` selects the workload's random stream. */
export async function runWorkload(
  seed: number,
  name: string,
  scenario: Scenario,
  {
    members = nodes,
    quorum = '3 2 2',
    hasHints = true,
    delayMs,
    source,
    directives,
  }: WorkloadRingOptions = {},
): Promise<SimOutcome> {
  const random = randomStream(seed, name);
  const ring = new SimRing(seed, {
    nodes: members,
    source,
    machines: members + 1,
    hasTinyPages: seed % 3 !== 0,
    directives: {
      ...{ partitions: '8', quorum },
      ...(!hasHints && { 'hint-quota-bytes': '0' }),
      appendfsync: random.chance(0.5) ? 'always' : 'everysec',
      ...directives,
    },
    ...(random.chance(0.5) && { network: { delayMs: jitteryDelayMs } }),
    ...(delayMs !== undefined && { network: { delayMs: () => delayMs } }),
  });
  const failures: string[] = [];
  let counts: WorkloadResult['counts'] = new Map();
  const unhandled = (error: unknown): void => void failures.push(`fault: ${describeError(error)}`);
  process.on('unhandledRejection', unhandled);
  const startedMs = ring.time.nowMs;
  try {
    await ring.bootstrap();
    if (!hasHints) ring.droppedKinds.add(peerKinds.roots);
    const harness = new WorkloadHarness(ring, members);
    const result = await scenario(harness, random);
    failures.push(...result.failures);
    counts = new Map([...result.counts, ...harness.counts]);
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

export type Requests = readonly (readonly CommandArg[])[];

/** Maximum number of characters of a reply to include in the trace. */
const maxTracedChars = 500;

function formatWord(word: CommandArg): string {
  return Buffer.isBuffer(word) ? `(${word.length} bytes)` : `${word}`;
}

export class WorkloadHarness {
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
  async runClients(random: SeededRandom, client: Client): Promise<void> {
    await this.#runWithFaults(random, client);
    if (!random.chance(0.03)) return;
    await this.ring.time.advance(purgeMs);
    await this.#runWithFaults(random, client);
  }

  async #runWithFaults(random: SeededRandom, client: Client): Promise<void> {
    const clients = Array.from({ length: random.between(3, 6) }, (_, at) => at % this.#members);
    const clientsDone = Promise.all(clients.map((node) => client(node, random.between(4, 14))));
    for (let faultsLeft = random.below(5); faultsLeft > 0; faultsLeft -= 1) {
      await this.ring.time.advance(random.between(50, 1500));
      this.#injectFault(random);
    }
    await this.ring.time.run(clientsDone);
  }

  /** Injects one random temporary fault or membership change. */
  #injectFault(random: SeededRandom): void {
    const node = random.below(this.#members);
    const forMs = random.between(50, 4000);
    const kind = random.pick(faultKinds);
    const { isUp, paused } = this.ring.at(node);
    if (kind === 'cut') this.isolate(this.#sideOf(node), forMs);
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
  async send(node: number, requests: Requests): Promise<readonly unknown[]> {
    const session = this.ring.session(node);
    const wait = { untilMs: this.ring.time.nowMs + clientTimeoutMs };
    const aborted = this.#untilCrashOrTimeout(node, wait);
    const fromMs = this.ring.time.nowMs.toFixed(3);
    const replies: unknown[] = [];
    for (const words of requests) {
      if (!this.ring.at(node).isUp) break;
      const result = this.ring.begin(node, session, ...words).then(undefined, () => undefined);
      const reply = await Promise.race([result, aborted]);
      replies.push(reply);
      if (reply === undefined) break;
    }
    wait.untilMs = 0;
    this.#trace(node, requests, replies.at(-1), fromMs);
    return replies;
  }

  /** Like `send`, but pipelines the requests, so any number of replies can be undefined. */
  async pipeline(node: number, requests: Requests): Promise<readonly unknown[]> {
    const connection = this.ring.connect(node);
    const wait = { untilMs: this.ring.time.nowMs + clientTimeoutMs };
    const aborted = this.#untilCrashOrTimeout(node, wait);
    const fromMs = this.ring.time.nowMs.toFixed(3);
    const replies = await Promise.all(
      requests.map(async (words) => {
        const reply = await Promise.race([connection.send(...words), aborted]);
        this.#trace(node, [words], reply, fromMs);
        return reply;
      }),
    );
    wait.untilMs = 0;
    return replies;
  }

  #trace(node: number, requests: Requests, reply: unknown, fromMs: string): void {
    const requestText = requests.map((words) => words.map(formatWord).join(' ')).join(', ');
    const replyText = JSON.stringify(reply)?.slice(0, maxTracedChars);
    this.ring.trace.add(`n${node + 1}`, `${requestText} -> ${replyText}, sent at ${fromMs}`);
  }

  async #untilCrashOrTimeout(node: number, wait: { readonly untilMs: number }): Promise<undefined> {
    const { incarnation } = this.ring.at(node);
    while (this.ring.at(node).incarnation === incarnation && this.ring.time.nowMs < wait.untilMs) {
      await this.sleep(crashPollMs);
    }
  }

  /** Partitions the given nodes from all others for `forMs`. */
  isolate(side: readonly number[], forMs: number): void {
    const { ring } = this;
    const others = [...ring.machines.keys()].filter((node) => !side.includes(node));
    const links = side.flatMap((node) =>
      others.flatMap((other) => [[node, other] as const, [other, node] as const]),
    );
    this.cutLinks(links, forMs);
  }

  /** Drops the traffic on these directed links for `forMs`. */
  cutLinks(links: readonly (readonly [from: number, to: number])[], forMs: number): void {
    const { ring } = this;
    const names = links.map(([from, to]) => `n${from + 1}>n${to + 1}`);
    ring.trace.add('network', `cut for ${forMs} ms: ${names.join(' ')}`);
    for (const [from, to] of links) ring.cut(from, to);
    ring.time.timers().after(forMs, () => {
      for (const [from, to] of links) ring.heal(from, to);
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
  join(transferDelayMs: number): void {
    const { ring } = this;
    if (!this.#beginChange(transferDelayMs)) return;
    this.counts.set('joins', 1);
    void ring.join(ring.machines.length - 1, ring.present);
  }

  /**
   * Asks a node to leave, which the ring may refuse. Its process keeps running until the run ends.
   */
  leave(node: number, transferDelayMs: number): void {
    if (this.#beginChange(transferDelayMs))
      void this.send(node, [['DYN.RING', 'LEAVE', `n${node + 1}`]]);
  }

  /**
   * Starts the run's only membership change, or returns false if one has already started. Partition
   * transfers are blocked for `transferDelayMs`, so new owners receive only new writes at first.
   */
  #beginChange(transferDelayMs: number): boolean {
    if (this.#isChanged) return false;
    this.#isChanged = true;
    const { droppedKinds, time } = this.ring;
    droppedKinds.add(peerKinds.transfer);
    time.timers().after(transferDelayMs, () => droppedKinds.delete(peerKinds.transfer));
    return true;
  }

  /** Stops a node cleanly and restarts it after `forMs`. */
  restart(node: number, forMs = 0): void {
    const downtime = this.ring.stop(node).then(() => this.sleep(forMs));
    void downtime.then(() => this.#startAgain(node));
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
  async healAndConverge(send: (node: number) => Promise<string>): Promise<string | undefined> {
    const { ring } = this;
    await this.endFaults();
    const endMs = ring.time.nowMs + healMs;
    let before: string | undefined;
    for (;;) {
      // A leaving node stays until it has handed off its records, which can outlast the change.
      if (this.#isChanged) await this.#isLayoutStable();
      const results: string[] = [];
      for (const node of ring.present) results.push(await ring.time.run(send(node)));
      const isRefused = results.some((result) => /UNAVAILABLE|CLUSTERDOWN/.test(result));
      const allAgree = new Set(results).size === 1 && !isRefused;
      if (allAgree && results[0] === before) return before;
      if (ring.time.nowMs >= endMs) return undefined;
      before = allAgree ? results[0] : undefined;
      await ring.time.advance(1000);
    }
  }

  async endFaults(): Promise<void> {
    const { ring } = this;
    ring.droppedKinds.clear();
    for (const a of ring.machines.keys()) for (const b of ring.machines.keys()) ring.heal(a, b);
    const areUp = (): boolean => {
      for (const node of ring.present) {
        if (ring.at(node).paused) ring.resume(node);
        this.#startAgain(node);
      }
      return ring.present.every((node) => ring.at(node).isUp);
    };
    await ring.until(areUp, healMs, 'all nodes are up');
    if (this.#isChanged)
      await ring.until(() => this.#isLayoutStable(), healMs, 'the layout change has finished');
  }

  /**
   * True if no node reports a layout change in progress. Stops any node that has finished leaving.
   */
  async #isLayoutStable(): Promise<boolean> {
    const { ring } = this;
    const { present } = ring;
    for (const node of present) {
      const status = (await ring.run(node, 'DYN.RING', 'STATUS')) as RingStatusReply;
      if (status.transition > 0) return false;
      if (!/has left its ring/.test(`${await ring.run(node, 'DBSIZE')}`)) continue;
      this.counts.set('leaves', 1);
      ring.leave(node);
      await ring.time.run(ring.stop(node));
    }
    return true;
  }
}
