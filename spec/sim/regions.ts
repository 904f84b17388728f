/**
 * Two or three linked regions under load, while links break and nodes or whole regions crash. The last
 * region joins during the load, and is sometimes destroyed. docs/internals/invariants/regions.md lists
 * the invariants.
 */

import { Deferred } from '../../lib/base/maybe-promise.ts';
import { RegionClients, type Send, sharedKeys } from './region-clients.ts';
import { randomStream, type SeededRandom } from './seeded-random.ts';
import { regionGraceMs, regionNames, SimRegions } from './sim-regions.ts';
import type { SimOutcome } from './simulate.ts';

interface RegionPlan {
  /** The choices for the number of members of a region. */
  readonly sizes: readonly number[];
  readonly loadMs: number;
  /** The longest pauses between the commands of a client, and between faults. */
  readonly clientPauseMs: number;
  readonly faultPauseMs: number;
  readonly faultDurationsMs: readonly number[];
  /** Waiting for the reaper takes most of the time of a run. */
  readonly checksReaping: boolean;
}

const fullPlan: RegionPlan = {
  sizes: [1, 2, 3, 3, 3, 3, 4, 5],
  loadMs: 14_000,
  clientPauseMs: 200,
  faultPauseMs: 3000,
  faultDurationsMs: [100, 700, 2500, 8000],
  checksReaping: true,
};
export const briefPlan: RegionPlan = {
  sizes: [1, 1, 1, 2, 3],
  loadMs: 2000,
  clientPauseMs: 140,
  faultPauseMs: 800,
  faultDurationsMs: [100, 300, 700, 2500],
  checksReaping: false,
};
const clientsPerRegion = 2;
/** A reply that takes longer has been lost with its node. */
const replyTimeoutMs = 6000;
/** Four request timeouts after a restart, and a second for each owner's turn. */
const requeueMs = 7000;

export async function simulateRegions(
  seed: number,
  plan: RegionPlan = fullPlan,
): Promise<SimOutcome> {
  const run = new RegionRun(seed, plan);
  const { time, trace } = run.regions.at(0);
  try {
    await run.complete();
  } catch (error) {
    run.failures.push(`R0: ${error instanceof Error ? error.stack : error}`);
  }
  for (const failure of run.failures) trace.add('!!', failure);
  const { failures, counts } = run;
  const totals = { events: time.eventsRun, virtualMs: time.nowMs };
  return { seed, failures, counts, trace: trace.lines, hash: trace.digest(), ...totals };
}

class RegionRun {
  readonly regions: SimRegions;
  readonly failures: string[] = [];
  readonly counts = new Map<string, number>();
  readonly #plan: RegionPlan;
  readonly #random: SeededRandom;
  readonly #clients: RegionClients;
  /** The regions whose own nodes or links have had a fault. */
  readonly #faulty = new Set<number>();
  readonly #pendingPops: Promise<unknown>[] = [];
  #survivors: readonly number[];
  #isLoading = true;

  constructor(seed: number, plan: RegionPlan) {
    const random = randomStream(seed, 'regions');
    const sizes = Array.from({ length: 2 + (seed % 2) }, () => random.pick(plan.sizes));
    this.regions = new SimRegions(seed, {
      sizes,
      distanceMs: random.pick([5, 40, 40, 120]),
      directives: { 'region-backlog-bytes': random.pick(['256mb', '256mb', '4kb']) },
    });
    this.#plan = plan;
    this.#random = random;
    this.#clients = new RegionClients(randomStream(seed, 'clients'), () => this.regions.time.nowMs);
    this.#survivors = [...sizes.keys()];
  }

  async complete(): Promise<void> {
    const { regions } = this;
    const { rings, time } = regions;
    const last = rings.length - 1;
    for (const ring of rings.slice(0, last)) await ring.bootstrap();
    await regions.untilStreaming(this.#survivors.slice(0, last));
    await regions.run(0, 'XGROUP', 'CREATE', 'stream', 'g', '0', 'MKSTREAM');
    const loops = this.#survivors.flatMap((region) => [
      ...Array.from({ length: clientsPerRegion }, () => this.#runClient(region)),
      this.#watchLag(region),
    ]);
    await time.advance(1000);
    await regions.at(last).bootstrap();
    const isAdmitted = (): boolean => regions.report(last)?.others.length === last;
    await regions.at(0).until(isAdmitted, 30_000, 'the last region is admitted');
    await time.run(Promise.all([this.#injectFaults(), this.#injectFaults()]));
    if (this.#random.chance(0.25)) await this.#destroy(this.#random.below(rings.length));
    this.#isLoading = false;
    await time.run(Promise.all([...loops, ...this.#pendingPops]));
    for (const region of this.#survivors) await regions.at(region).startAll();
    if (this.#clients.mayAwaitRequeue) await time.advance(requeueMs);
    await this.#checkConvergence();
    if (this.failures.length === 0 && this.#plan.checksReaping) await this.#checkReaping();
  }

  #sleep(ms: number): Deferred<void> {
    const done = new Deferred<void>();
    this.regions.time.timers().after(ms, () => done.resolve());
    return done;
  }

  #count(name: string): void {
    this.counts.set(name, (this.counts.get(name) ?? 0) + 1);
  }

  #connect(region: number, node: number): Send {
    const ring = this.regions.at(region);
    const machine = ring.at(node);
    return async (...commands) => {
      if (!machine.isUp || machine.paused) return '-DOWN';
      const { incarnation } = machine;
      const session = ring.session(node);
      let reply: unknown;
      for (const command of commands) {
        if (machine.incarnation !== incarnation || !machine.isUp || machine.paused) return '-DOWN';
        const answer = new Deferred<unknown>();
        const timer = ring.time.timers().after(replyTimeoutMs, () => answer.resolve(undefined));
        ring.begin(node, session, ...command.split(' ')).listen(
          (value) => answer.resolve(machine.incarnation === incarnation ? value : undefined),
          (error) => answer.reject(error),
        );
        reply = await answer;
        timer.cancel();
        if (reply === undefined) break;
      }
      ring.trace.add(machine.host, `${commands.join('; ')} -> ${String(reply).slice(0, 200)}`);
      return reply;
    };
  }

  async #runClient(region: number): Promise<void> {
    const ring = this.regions.at(region);
    while (this.#isLoading) {
      await this.#sleep(this.#random.between(10, this.#plan.clientPauseMs));
      const node = this.#random.pick(ring.present);
      const connection = this.#connect(region, node);
      const send: Send = async (...commands) => {
        const reply = await connection(...commands);
        const hasFailed =
          reply === undefined ||
          /^-(?!DOWN|ERR no such key|.*LOADING|.*region is receiving)/.test(`${reply}`);
        if (hasFailed && !this.#faulty.has(region))
          this.failures.push(`R6: ${commands} failed in an intact region: ${reply}`);
        return reply;
      };
      await this.#clients.step(region, node, send);
    }
  }

  async #watchLag(region: number): Promise<void> {
    const { regions } = this;
    while (this.#isLoading) {
      await this.#sleep(this.#random.between(100, 600));
      const node = this.#random.pick(regions.at(region).present);
      const report = regions.report(region, node);
      const { nowMs } = regions.time;
      // Without a majority, a read may be sloppy.
      const ring = regions.at(region);
      if (report?.state !== 'active' || ring.reachableFrom(node).size < ring.present.length)
        continue;
      for (const { name, lagMs } of report.others) {
        const source = regionNames.indexOf(name as 'a');
        const send = this.#connect(region, node);
        const strictly: Send = (command = '') => send('DYN.POLICY SLOPPY-READS NO', command);
        this.failures.push(
          ...(await this.#clients.checkLag(region, source, nowMs - lagMs - 5, strictly)),
        );
      }
    }
  }

  async #injectFaults(): Promise<void> {
    const { faultDurationsMs, faultPauseMs, loadMs } = this.#plan;
    const endMs = this.regions.time.nowMs + loadMs;
    while (this.regions.time.nowMs < endMs) {
      await this.#sleep(this.#random.between(200, faultPauseMs));
      const undo = await this.#startFault();
      await this.#sleep(this.#random.pick(faultDurationsMs));
      await undo();
    }
  }

  /** Returns a function that ends the fault. */
  async #startFault(): Promise<() => unknown> {
    const { regions } = this;
    const random = this.#random;
    const [region = 0, other = 0] = random.shuffled(this.#survivors);
    const ring = regions.at(region);
    const node = random.pick(ring.present);
    const { host } = ring.at(node);
    const remote = random.pick(regions.at(other).machines).host;
    const kind = random.pick([
      'cut',
      'cut',
      'one link',
      'reset',
      'slow',
      'crash',
      'stop',
      'pause',
      'isolate',
      'outage',
    ]);
    this.#count(`fault: ${kind}`);
    ring.trace.add('--', `${kind}: ${host} ${remote}`);
    if (kind === 'cut') return regions.cut(region, other);
    if (kind === 'reset') return () => ring.network.reset(host, remote);
    if (kind === 'one link') {
      ring.network.cut(host, remote);
      return () => ring.network.heal(host, remote);
    }
    if (kind === 'slow') {
      regions.distanceMs += 300;
      return () => (regions.distanceMs -= 300);
    }
    const isWhole = (): boolean => ring.machines.every(({ isUp, paused }) => isUp && !paused);
    if (!isWhole()) return () => {};
    this.#faulty.add(region);
    const down = kind === 'outage' ? ring.present : [node];
    if ((kind === 'crash' || kind === 'outage') && random.chance(0.5)) {
      await this.#popEverywhere(region, node);
      // Another fault may have begun meanwhile.
      if (!isWhole()) return () => {};
    }
    this.#clients.onNodeFailure(region, down);
    if (kind === 'pause') {
      ring.pause(node);
      return () => ring.resume(node);
    }
    if (kind === 'isolate') {
      const links = ring.present.flatMap((peer) =>
        peer === node
          ? []
          : [
              [node, peer],
              [peer, node],
            ],
      );
      for (const [from = 0, to = 0] of links) ring.cut(from, to);
      const onEnd = this.#clients.onIsolation(region);
      return () => {
        onEnd();
        for (const [from = 0, to = 0] of links) ring.heal(from, to);
      };
    }
    if (kind === 'stop') await ring.stop(node);
    else if (kind === 'crash') ring.crash(node, 'process');
    else regions.crash(region);
    return () => Promise.all(down.map((one) => ring.start(one)));
  }

  /** Starts pops of the same elements in all regions, and returns while those on `node` are in flight. */
  async #popEverywhere(region: number, node: number): Promise<void> {
    this.#count('pops before a crash');
    for (const one of this.#survivors) {
      const at = one === region ? node : this.#random.pick(this.regions.at(one).present);
      this.#pendingPops.push(this.#clients.popFromAll(one, at, this.#connect(one, at)));
    }
    await this.#sleep(this.#random.between(1, 8));
  }

  /** R7 and R8: only writes younger than the reported lag may be lost. */
  async #destroy(region: number): Promise<void> {
    const { regions } = this;
    for (const ring of regions.rings) await ring.untilAllConnected();
    await regions.untilStreaming();
    const survivors = this.#survivors.filter((one) => one !== region);
    const heals = survivors
      .filter(() => this.#random.chance(0.7))
      .map((one) => regions.cut(region, one));
    await regions.time.advance(this.#random.between(0, 2000));
    this.#faulty.add(region);
    regions.crash(region);
    await regions.time.advance(1000);
    const lags = survivors.map(
      (one) =>
        regions.report(one)?.others.find(({ name }) => name === regionNames[region])?.lagMs ?? 0,
    );
    this.#clients.loseWrites(region, regions.time.nowMs - Math.min(...lags) - 5);
    for (const heal of heals) heal();
    const reply = await regions.run(
      survivors[0] ?? 0,
      'DYN.REGION',
      'REMOVE',
      regionNames[region] ?? '',
    );
    if (`${reply}`.startsWith('-')) throw new Error(`the removal failed: ${reply}`);
    this.#survivors = survivors;
    this.#count('region destroyed');
  }

  #admin(region: number): Send {
    return (...commands) => this.regions.time.run(this.#connect(region, 0)(...commands));
  }

  async #checkConvergence(): Promise<void> {
    const { regions } = this;
    const [first = 0] = this.#survivors;
    await regions.untilStreaming(this.#survivors);
    await regions.sync(first);
    await regions.time.advance(500);
    let states: { failures: string[]; contents: string }[] = [];
    // An uncertain write may be on a single node, and arrives only with the next periodic repair.
    const areEqual = async (): Promise<boolean> => {
      states = [];
      for (const region of this.#survivors)
        states.push(await this.#clients.checkData(this.#admin(region)));
      this.failures.push(...states.flatMap(({ failures }) => failures));
      if (
        this.failures.length > 0 ||
        states.every(({ contents }) => contents === states[0]?.contents)
      )
        return true;
      this.#count('waited for a periodic repair');
      await regions.time.advance(20_000);
      return false;
    };
    await regions.at(first).until(areEqual, 150_000, 'the regions have the same contents');
    if (this.#plan.checksReaping && this.failures.length === 0) await this.#checkTombstones();
    if (first === 0) this.failures.push(...(await this.#clients.checkByWriting(this.#admin(0))));
  }

  /** R11: once writes stop, every tombstone is reaped, and that changes no data. */
  async #checkTombstones(): Promise<void> {
    const { regions } = this;
    const endMs = regions.time.nowMs + 400_000;
    while ((await regions.total('tombstones', this.#survivors)) > 0) {
      if (regions.time.nowMs >= endMs) {
        const records = this.#survivors.flatMap((one) => regions.records(one));
        const dead = records.filter((record) => / (deleted|expired) \[/.test(record));
        this.failures.push(`R11: tombstones remain: ${dead.join('; ')}`);
        return;
      }
      await regions.time.advance(regionGraceMs / 2);
    }
    for (const region of this.#survivors)
      this.failures.push(...(await this.#clients.checkData(this.#admin(region))).failures);
  }

  /** R9 and R3: once every key is deleted, all records are reaped and none returns. */
  async #checkReaping(): Promise<void> {
    const { regions } = this;
    const send = this.#admin(this.#survivors.at(-1) ?? 0);
    const isEmpty = async (): Promise<boolean> => {
      await regions.time.advance(regionGraceMs / 2);
      return (await regions.total('records', this.#survivors)) === 0;
    };
    await regions.sync(this.#survivors[0]);
    // A value that has lost to a concurrent DEL stays readable by DYN.GET until the next write.
    for (const key of sharedKeys) await send(`SET ${key} last`);
    for (const key of (await send('KEYS *')) as string[]) await send(`DEL ${key}`);
    const endMs = regions.time.nowMs + 400_000;
    while (!(await isEmpty())) {
      if (regions.time.nowMs < endMs) continue;
      this.failures.push(
        `R9: records remain: ${this.#survivors.flatMap((one) => regions.records(one)).join('; ')}`,
      );
      return;
    }
  }
}
