/** Several simulated rings, linked as regions named a, b, c and d. Region a has hosts a1, a2 and so on. */

import type { RegionsReport } from '../../lib/cluster/status/ring-report.ts';
import { keyFamilies, parseDataKey } from '../../lib/storage/engine/keys.ts';
import { decodeRecordRow } from '../../lib/storage/records/stored-record.ts';
import type { CommandArg } from './sim-connection.ts';
import { SimRing, type SimRingOptions } from './sim-ring.ts';

export interface SimRegionsOptions extends Omit<SimRingOptions, 'nodes' | 'beside' | 'hostPrefix'> {
  /** The number of members of each region. */
  readonly sizes: readonly number[];
  /** The one-way latency between regions. */
  readonly distanceMs?: number;
}

export const regionNames = ['a', 'b', 'c', 'd', 'e'] as const;
export const regionPort = 27_000;
/** Short, but well above the delays of heartbeats, which must fit into a third of it. */
export const regionGraceMs = 9000;

export class SimRegions {
  readonly rings: readonly SimRing[];
  distanceMs: number;

  constructor(seed: number, { sizes, distanceMs = 40, ...options }: SimRegionsOptions) {
    const rings: SimRing[] = [];
    for (const [at, nodes] of sizes.entries()) {
      const name = regionNames[at] as string;
      const seeds = (rings[0]?.machines ?? []).map(({ host }) => `${host}:${regionPort}`);
      const directives = {
        region: name,
        'region-port': String(regionPort),
        'region-secret': 'link',
        ...(seeds.length > 0 && { 'region-seeds': seeds.join(' ') }),
        partitions: String(16 << (at % 2)),
        'request-timeout-ms': '1000',
        ...options.directives,
      };
      const shared = { beside: rings[0], hostPrefix: name, nodes, directives };
      rings.push(new SimRing(seed, { reapGraceMs: regionGraceMs, ...options, ...shared }));
    }
    this.rings = rings;
    this.distanceMs = distanceMs;
    this.at(0).network.distanceMs = (from, to) => (from[0] === to[0] ? 0 : this.distanceMs);
  }

  /** Starts all regions and waits until they are linked. */
  static async start(seed: number, options: SimRegionsOptions): Promise<SimRegions> {
    const regions = new SimRegions(seed, options);
    for (const ring of regions.rings) await ring.bootstrap();
    await regions.untilStreaming();
    return regions;
  }

  get time() {
    return this.at(0).time;
  }

  at(region: number): SimRing {
    const ring = this.rings[region];
    if (ring === undefined) throw new Error(`there is no region ${region}`);
    return ring;
  }

  /** Runs a command on the first running node of a region. */
  run(region: number, ...words: readonly CommandArg[]): Promise<unknown> {
    const ring = this.at(region);
    const node = ring.machines.findIndex(({ isUp, paused }) => isUp && !paused);
    return ring.run(node, ...words);
  }

  /** Returns undefined while the node is not running. */
  report(region: number, node = 0): RegionsReport | undefined {
    const machine = this.at(region).at(node);
    return machine.isUp ? machine.running.commandDeps.cluster.regions?.report() : undefined;
  }

  /** Waits until every running member of these regions streams to exactly the others. */
  untilStreaming(among: readonly number[] = [...this.rings.keys()]): Promise<void> {
    const isStreaming = (report: RegionsReport | undefined): boolean =>
      report === undefined ||
      (report.state === 'active' &&
        report.others.length === among.length - 1 &&
        report.others.every(({ state }) => state === 'streaming'));
    const areAll = (): boolean =>
      among.every((at) => this.at(at).present.every((node) => isStreaming(this.report(at, node))));
    return this.at(0).until(areAll, 60_000, 'all regions stream');
  }

  /** Waits until every region holds all acknowledged writes. */
  async sync(region = 0): Promise<void> {
    const reply = await this.run(region, 'DYN.REGION', 'WAIT', 60_000);
    if (reply !== 'OK' && reply !== '+OK')
      throw new Error(`the regions did not catch up: ${reply}`);
  }

  /** Drops all traffic between two regions, and returns a function that restores it. */
  cut(one: number, other: number): () => void {
    const { network, trace } = this.at(0);
    const links = this.at(one).machines.flatMap((a) =>
      this.at(other).machines.flatMap((b) => [
        [a.host, b.host] as const,
        [b.host, a.host] as const,
      ]),
    );
    trace.add('--', `cut ${regionNames[one]} from ${regionNames[other]}`);
    for (const [from, to] of links) network.cut(from, to);
    return () => {
      trace.add('--', `heal ${regionNames[one]} and ${regionNames[other]}`);
      for (const [from, to] of links) network.heal(from, to);
    };
  }

  crash(region: number, kind: 'process' | 'power' = 'process'): void {
    const ring = this.at(region);
    for (const node of ring.present) ring.crash(node, kind);
  }

  /** Describes every record on the disks of a region. */
  records(region: number): readonly string[] {
    return this.at(region).machines.flatMap(({ disk, host }) =>
      [...disk.rows].flatMap(([name, row]) => {
        if (name.charCodeAt(0) !== keyFamilies.data) return [];
        const { key, element } = parseDataKey(Buffer.from(name, 'latin1'));
        const { record, state } = decodeRecordRow(row);
        const siblings = record.siblings.map(({ kind, dot }) => `${kind}@${dot.actor}`);
        const vv = record.vv.map(({ actor, timestamp }) => `${actor}:${timestamp}`);
        return `${host} ${key} ${JSON.stringify(`${element}`)} ${state} [${siblings}] [${vv}]`;
      }),
    );
  }

  /** Sums up a field of INFO over the running nodes of these regions. */
  async total(field: string, among: readonly number[] = [...this.rings.keys()]): Promise<number> {
    let sum = 0;
    for (const ring of among.map((at) => this.at(at)))
      for (const node of ring.present) sum += Number((await ring.info(node)).get(field) ?? 0);
    return sum;
  }
}
