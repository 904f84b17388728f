/**
 * Worker workload. Clients block on several keys through all five nodes, in rounds, so that most find
 * the keys watched already (lib/replication/blocking/key-watch.ts). Wakeups are delayed or lost,
 * clients disconnect, and nodes fail:
 *
 *   W1  soon after the faults end, no client is blocked on a key that has data
 *   W2  a command sees an element that was acknowledged before it began, in the order of its keys
 *   W3  without faults, each element goes to the client that has waited longest
 *   W4  a command fails on a key of the wrong type, unless it was blocked before the key changed
 */

import { peerKinds } from '../../lib/cluster/transport/peer-messages.ts';
import type { Session } from '../../lib/commands/session/session.ts';
import type { SeededRandom } from './seeded-random.ts';
import type { CommandArg } from './sim-connection.ts';
import type { SimRing } from './sim-ring.ts';
import type { SimOutcome } from './simulate.ts';
import { runWorkload, type WorkloadHarness, type WorkloadResult } from './workload-harness.ts';

const members = 5;
const keys = ['high', 'default', 'mail', 'reports', 'low'];
const rounds = 8;
/** Covers several round trips, but is shorter than any periodic check. */
const settleMs = 150;
/** Covers a failover, but is shorter than the interval at which registrations are renewed. */
const recoveryMs = 3000;

export interface WorkerType {
  readonly create?: (key: string) => readonly CommandArg[];
  readonly add: (key: string, element: string) => readonly CommandArg[];
  /** A timeout of 0 blocks forever. */
  readonly take: (keys: readonly string[], timeoutMs: number) => readonly CommandArg[];
  /** Set if every blocked client receives every element. */
  readonly isBroadcast?: true;
}

const push: WorkerType['add'] = (key, element) => ['RPUSH', key, element];
const score: WorkerType['add'] = (key, element) => ['ZADD', key, 1, element];
const append: WorkerType['add'] = (key, element) => ['XADD', key, '*', 'job', element];

export const workerTypes = {
  BRPOP: { add: push, take: (names, ms) => ['BRPOP', ...names, ms / 1000] },
  BLMPOP: { add: push, take: (names, ms) => ['BLMPOP', ms / 1000, names.length, ...names, 'LEFT'] },
  BZPOPMIN: { add: score, take: (names, ms) => ['BZPOPMIN', ...names, ms / 1000] },
  BZMPOP: { add: score, take: (names, ms) => ['BZMPOP', ms / 1000, names.length, ...names, 'MAX'] },
  XREADGROUP: {
    create: (key) => ['XGROUP', 'CREATE', key, 'g', '$', 'MKSTREAM'],
    add: append,
    take: (names, ms) => [
      ...['XREADGROUP', 'GROUP', 'g', 'c', 'COUNT', 1, 'BLOCK', ms, 'STREAMS'],
      ...names,
      ...names.map(() => '>'),
    ],
  },
  XREAD: {
    add: append,
    take: (names, ms) => ['XREAD', 'BLOCK', ms, 'STREAMS', ...names, ...names.map(() => '0-0')],
    isBroadcast: true,
  },
} as const satisfies Record<string, WorkerType>;

interface Worker {
  readonly node: number;
  readonly session: Session;
  /** The JSON text of the reply, once there is one. */
  reply: string | undefined;
}

export function simulateWorkers(seed: number): Promise<SimOutcome> {
  const directives = { partitions: '64', 'quorum-strict': seed % 3 === 0 ? 'yes' : 'no' };
  const run = (harness: WorkloadHarness, random: SeededRandom): Promise<WorkloadResult> =>
    new WorkerWorkload(harness, random).run();
  return runWorkload(seed, 'workers', run, { members, directives });
}

class WorkerWorkload {
  readonly #harness: WorkloadHarness;
  readonly #ring: SimRing;
  readonly #random: SeededRandom;
  readonly #name: string;
  readonly #type: WorkerType;
  readonly #failures: string[] = [];
  #workers: Worker[] = [];
  #elements = 0;

  constructor(harness: WorkloadHarness, random: SeededRandom) {
    this.#harness = harness;
    this.#ring = harness.ring;
    this.#random = random;
    [this.#name, this.#type] = random.pick(Object.entries(workerTypes));
  }

  async run(): Promise<WorkloadResult> {
    const scenarios = [this.#race, this.#overtake, this.#queueUp, this.#changeType];
    await this.#ring.time.advance(recoveryMs);
    for (let round = 0; round < rounds && this.#failures.length === 0; round += 1) {
      await this.#reset();
      await this.#random.pick(scenarios).call(this);
    }
    // Only the last round has a failure, whose effects could otherwise outlast it.
    await this.#reset();
    await this.#fail();
    return { failures: this.#failures, counts: new Map([[`workers in ${this.#name}`, 1]]) };
  }

  /** Empties the keys. Usually, every node then watches them, but has no blocked client. */
  async #reset(): Promise<void> {
    const ring = this.#ring;
    ring.droppedKinds.clear();
    for (const { session } of this.#workers.splice(0)) session.disconnect();
    await ring.time.advance(settleMs);
    for (const key of keys) {
      // The string ends all registrations. A read for their renewal could take an element out of turn.
      await ring.run(0, 'SET', key, 'text');
      await ring.run(0, 'DEL', key);
      if (this.#type.create) await ring.run(0, ...this.#type.create(key));
    }
    // Wait for wakeups that are being resent.
    await ring.time.advance(1000);
    if (this.#random.chance(0.2)) return;
    for (let node = 0; node < members; node += 1) this.#start(node, settleMs);
    await ring.time.advance(2 * settleMs);
    this.#workers = [];
  }

  /** Clients, elements and disconnects arrive at almost the same time. */
  async #race(): Promise<void> {
    const random = this.#random;
    const { time } = this.#ring;
    const count = random.between(1, 6);
    const maxDelayMs = random.pick([2, 10, 30]);
    const later = (run: () => unknown): void =>
      void time.timers().after(random.below(maxDelayMs * 10) / 10, run);
    const quitters = Array.from({ length: random.below(3) }, () => this.#start());
    await time.advance(quitters.length * settleMs);
    for (const { session } of quitters) later(() => session.disconnect());
    const stayers: Worker[] = [];
    for (let left = count; left > 0; left -= 1) later(() => stayers.push(this.#start()));
    for (let left = count + quitters.length; left > 0; left -= 1) later(() => this.#add());
    await time.advance(4 * settleMs);
    await this.#requireServed(stayers, 'a race');
  }

  /** A command overtakes the wakeups for elements that were acknowledged before it. */
  async #overtake(): Promise<void> {
    const ring = this.#ring;
    const random = this.#random;
    const node = random.below(members);
    const at = random.below(keys.length - 1);
    if (random.chance(0.5)) ring.droppedKinds.add(peerKinds.wake);
    // Another reader's shared read is still in flight when the command starts.
    const isCrowded = this.#type.isBroadcast === true;
    if (isCrowded) {
      this.#holdTrafficTo(node, settleMs);
      this.#start(node, 1);
      await ring.time.advance(20);
    }
    const element = await ring.time.run(this.#add(keys[at]));
    const addsLower = random.chance(0.5) && !isCrowded;
    if (addsLower) await ring.time.run(this.#add(keys.at(-1)));
    const worker = this.#start(node, addsLower ? 0 : 1);
    await ring.until(() => worker.reply !== undefined, recoveryMs, 'the client has a reply');
    if (!worker.reply?.includes(`"${element}"`))
      this.#failures.push(`W2: ${this.#name} returned ${worker.reply} instead of ${element}`);
  }

  #holdTrafficTo(node: number, forMs: number): void {
    const { machines, network, time } = this.#ring;
    const { host } = this.#ring.at(node);
    for (const { host: from } of machines.slice(0, members)) {
      network.hold(from, host);
      time.timers().after(forMs, () => network.release(from, host));
    }
  }

  async #queueUp(): Promise<void> {
    const ring = this.#ring;
    const random = this.#random;
    for (let left = random.between(2, 6); left > 0; left -= 1) {
      this.#start();
      await ring.time.advance(settleMs);
    }
    for (const [at, worker] of this.#workers.entries()) {
      if (worker.reply !== undefined) continue;
      await ring.time.run(this.#add());
      await ring.time.advance(settleMs);
      if (worker.reply === undefined)
        this.#failures.push(`W3: ${this.#name} passed over client ${at}`);
    }
  }

  async #changeType(): Promise<void> {
    const ring = this.#ring;
    const early = this.#start();
    await ring.time.advance(settleMs);
    await ring.run(this.#random.below(members), 'SET', this.#random.pick(keys), 'text');
    const late = this.#start();
    await ring.time.advance(2 * settleMs);
    const expected = this.#type.create === undefined ? /^undefined$/ : /UNBLOCKED/;
    if (!expected.test(`${early.reply}`) || !late.reply?.includes('WRONGTYPE'))
      this.#failures.push(`W4: ${this.#name} returned ${early.reply}, then ${late.reply}`);
  }

  /** Elements arrive around a fault. */
  async #fail(): Promise<void> {
    const ring = this.#ring;
    const random = this.#random;
    const node = random.below(members);
    const forMs = random.between(50, 1500);
    const workers: Worker[] = [];
    for (let left = random.between(1, 4); left > 0; left -= 1) {
      workers.push(this.#start(workers.length === 0 && random.chance(0.7) ? node : undefined));
      await ring.time.advance(settleMs);
    }
    const fault = random.pick(['crash', 'restart', 'pause', 'cut', 'lose', 'join'] as const);
    const addAll = (): unknown =>
      workers.slice(random.below(workers.length)).map(() => this.#add());
    const addsFirst = random.chance(0.5);
    if (addsFirst) addAll();
    await ring.time.advance(random.below(100) / 10);
    if (fault === 'cut') this.#harness.isolate([node], forMs);
    else if (fault === 'join') this.#harness.join(forMs);
    else if (fault === 'lose') ring.droppedKinds.add(peerKinds.wake);
    else this.#harness[fault](node, forMs);
    await ring.time.advance(random.below(forMs));
    if (!addsFirst && fault === 'lose') addAll();
    await ring.time.advance(forMs);
    await this.#harness.endFaults();
    // A link can still be reported as broken after a short cut.
    await ring.time.advance(1000);
    await ring.untilAllConnected();
    if (!addsFirst && fault !== 'lose') addAll();
    await ring.time.advance(recoveryMs);
    const isLost = fault === 'crash' || fault === 'restart';
    await this.#requireServed(
      workers.filter((worker) => !isLost || worker.node !== node),
      fault,
    );
  }

  async #requireServed(workers: readonly Worker[], cause: string): Promise<void> {
    if (workers.every(({ reply }) => reply !== undefined)) return;
    // A client in MULTI does not block, and does not depend on what its node presumes.
    const connection = this.#ring.connect(0);
    for (const key of keys) {
      void connection.send('MULTI');
      void connection.send(...this.#type.take([key], 0));
      const reply = JSON.stringify(await this.#ring.time.run(connection.send('EXEC')));
      if (reply.includes(key))
        this.#failures.push(`W1: after ${cause}, ${this.#name} stayed blocked despite ${reply}`);
    }
  }

  #start(node = this.#random.below(members), timeoutMs = 0): Worker {
    const session = this.#ring.session(node);
    const worker: Worker = { node, session, reply: undefined };
    this.#ring.begin(node, session, ...this.#type.take(keys, timeoutMs)).then(
      (reply) => {
        worker.reply = JSON.stringify(reply);
      },
      (error: unknown) => this.#failures.push(`fault: ${error}`),
    );
    this.#workers.push(worker);
    return worker;
  }

  async #add(key = this.#random.pick(keys)): Promise<string> {
    const element = `e${this.#elements++}`;
    await this.#harness.send(this.#random.below(members), [this.#type.add(key, element)]);
    return element;
  }
}
