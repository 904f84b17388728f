/**
 * What runs have in common whose clients go about their errands while a ring of three has trouble,
 * and which are judged once it has healed (carts.ts, transfers.ts).
 */

import type { Random } from '../../lib/base/runtime/ports.ts';
import { syncKinds } from '../../lib/replication/antientropy/peer-kinds.ts';
import { peerKinds } from '../../lib/replication/coordinator/common/peer-kinds.ts';
import { loseRows } from './lost-rows.ts';
import type { Status } from './people.ts';
import { describe } from './requests.ts';
import { type SeededRandom, stream } from './seeded-random.ts';
import type { Word } from './sim-connection.ts';
import { SimRing } from './sim-ring.ts';
import type { Outcome } from './simulate.ts';

export const nodes = 3;
/** Longer than any request takes. */
const patienceMs = 8000;
/** So soon a client notices that its node has died. */
const goneMs = 20;
const healMs = 130_000;

/**
 * Of values that two sides have set the one with the higher stamp counts, and a node that was
 * killed begins anew with stamps that are so far ahead.
 */
export const aheadMs = 10_000;

/** In which a key agrees with elements that two sides have changed. */
export const tidyMs = 15_000;

/** In which a ring forgets what was removed. */
const forgetMs = 200_000;

/** Does so many errands at a node. */
type Client = (node: number, count: number) => Promise<void>;

const troubles = ['cut', 'cut', 'cut', 'crash', 'pause', 'damage', 'join', 'leave'] as const;

/** What is sent over one connection may be told long before what was sent over another. */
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
  /** False: an owner that was away gets what it has missed only once all trouble is over. */
  readonly hasHints?: boolean;
}

/** In every other ring a single owner may write, so that both sides of a split do. */
export function splitRing(seed: number): RingKind {
  return seed % 2 === 0 ? { members: 4, quorum: '3 1 1' } : {};
}

/** `name` of the kind of run: its plans have a chance of their own. */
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
    if (!hasHints) ring.withheld.add(syncKinds.roots);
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

/** Characters of a reply in the trace. */
const tracedMax = 500;

function shown(word: Word): string {
  return Buffer.isBuffer(word) ? `(${word.length} bytes)` : `${word}`;
}

export class Errands {
  readonly ring: SimRing;
  /** Of the rare troubles. */
  readonly counts = new Map<string, number>();
  /** At the beginning. */
  readonly #members: number;
  /** The node whose disk loses rows: with a second one, a record might lose all its copies. */
  #damaged: number | undefined;
  #isChanged = false;

  constructor(ring: SimRing, members: number) {
    this.ring = ring;
    this.#members = members;
  }

  /** Whether every read in a `splitRing` meets every acknowledged write. */
  get doQuorumsOverlap(): boolean {
    return this.#members === nodes && this.#damaged === undefined;
  }

  /** Some clients, and up to four troubles meanwhile; a few come back after a long time. */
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

  /** Something that lasts for a while. */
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

  /** The node alone, or half of four. */
  #sideOf(node: number): readonly number[] {
    return this.#members === 4 ? [node, (node + 1) % this.#members] : [node];
  }

  sleep(ms: number): Promise<undefined> {
    return new Promise((resolve) => {
      this.ring.time.timers().after(ms, () => resolve(undefined));
    });
  }

  /** Settles when the node serves clients. */
  async untilUp(node: number): Promise<void> {
    while (!this.ring.at(node).isUp) await this.sleep(50);
  }

  /**
   * One after the other on a connection of their own; what is not answered in time, or while the
   * process lives, is undefined.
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
    this.ring.trace.add(`n${node + 1}`, `${asked} -> ${last}, asked at ${fromMs}`);
    return replies;
  }

  async #untilGone(node: number, wait: { readonly untilMs: number }): Promise<undefined> {
    const { lives } = this.ring.at(node);
    while (this.ring.at(node).lives === lives && this.ring.time.nowMs < wait.untilMs) {
      await this.sleep(goneMs);
    }
  }

  /** Cuts these nodes off from all others for a while. */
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

  /** Kills a process, and starts it again after a while. */
  crash(node: number, forMs: number, kind: 'process' | 'power' = 'process'): void {
    const { ring } = this;
    ring.crash(node, kind);
    ring.time.timers().after(forMs, () => this.#startAgain(node));
  }

  /** As `crash`, and the next process finds records missing or damaged. */
  damage(node: number, forMs: number, random: SeededRandom): void {
    this.crash(node, forMs);
    if (this.#damaged !== undefined) return;
    this.#damaged = node;
    this.counts.set('rows lost', loseRows(this.ring, node, random));
  }

  /** The spare machine joins. */
  join(fillMs: number): void {
    const { ring } = this;
    if (!this.#beginChange(fillMs)) return;
    this.counts.set('joins', 1);
    void ring.join(ring.machines.length - 1, ring.present);
  }

  /** Its process goes on until the run is over. The ring may refuse it. */
  leave(node: number, fillMs: number): void {
    if (this.#beginChange(fillMs)) void this.ask(node, [['DYN.RING', 'LEAVE', `n${node + 1}`]]);
  }

  /** False: a run has one change. For so long new owners get what is written, and nothing older. */
  #beginChange(fillMs: number): boolean {
    if (this.#isChanged) return false;
    this.#isChanged = true;
    const { withheld, time } = this.ring;
    withheld.add(peerKinds.transfer);
    time.timers().after(fillMs, () => withheld.delete(peerKinds.transfer));
    return true;
  }

  /** Stops it cleanly, and starts it again after a while. */
  restart(node: number, forMs = 0): void {
    const away = this.ring.stop(node).then(() => this.sleep(forMs));
    void away.then(() => this.#startAgain(node));
  }

  /** Unless it is already on its way, because the run is over (`settled`). */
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
   * Ends all trouble, and asks every node the same until they answer alike twice; undefined: they
   * never do.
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
    if (this.#isChanged) await ring.until(() => this.#isAtRest(), healMs, 'the change is over');
  }

  /** Whether no node knows of a change, and one that has left holds nothing; that one is stopped. */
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
