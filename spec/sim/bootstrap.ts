/**
 * Five nodes with one configuration and `bootstrap-expect 3` start under partial DNS answers,
 * network partitions and power cuts. Invariant: at most one ring is ever created, and all nodes
 * join it once the faults end.
 */
import { MembershipHarness } from '../cluster/membership/membership-harness.ts';
import type { SimOutcome } from './simulate.ts';
import { Trace } from './trace.ts';

const hosts = ['a', 'b', 'c', 'd', 'e'];
const options = { seeds: ['ring'], expectedNodes: 3 };
const phases = 8;

export async function simulateBootstrap(seed: number): Promise<SimOutcome> {
  const harness = new MembershipHarness(seed);
  const { time, network } = harness;
  const random = time.stream('bootstrap');
  const trace = new Trace(() => time.nowMs);
  const startedMs = time.nowMs;
  const sites = harness.nodes(...hosts);
  const rings = new Set<string>();
  const someHosts = () => hosts.filter(() => random.chance(0.4));
  const observe = (): void => {
    for (const { joined } of sites) {
      if (joined !== undefined) rings.add(joined.topology.identity.ringKey.toString('hex'));
    }
  };

  for (const site of sites) site.start(options);
  for (let phase = 0; phase < phases; phase += 1) {
    const answers = new Map(hosts.map((host) => [host, someHosts()]));
    network.dns.set('ring', (asker) => answers.get(asker) ?? []);
    const side = someHosts();
    trace.add('faults', `DNS ${JSON.stringify([...answers])}, cut off: ${side}`);
    harness.partition(side, hosts);
    // The next fault strikes as soon as a ring exists, before its members have received it.
    const before = rings.size;
    const stepMs = before === 0 ? 1 : 100;
    const endAtMs = time.nowMs + random.below(4000);
    while (time.nowMs < endAtMs && rings.size === before) {
      await time.advance(stepMs);
      observe();
    }
    for (const site of sites.filter(() => random.chance(0.4))) {
      trace.add(site.host, 'power cut');
      site.crash('power');
      site.start(options);
    }
  }

  network.healAll();
  network.dns.set('ring', () => hosts);
  const failures: string[] = [];
  await harness.waitForStableLayout(hosts.length, ...sites).catch(() => {
    failures.push('bootstrap: not all nodes joined the ring');
  });
  observe();
  if (rings.size > 1) failures.unshift(`bootstrap: ${rings.size} rings were created`);
  for (const { host, log } of sites) for (const line of log) trace.add(host, line);
  return {
    seed,
    failures,
    counts: new Map(),
    trace: trace.lines,
    hash: trace.digest(),
    events: time.eventsRun,
    virtualMs: time.nowMs - startedMs,
  };
}
