/** Runs linked rings of real processes, with a proxy in front of every region port. */

import { type LinkCondition, PeerLinks } from '../trials/peer-links.ts';
import { reservePorts } from './ports.ts';
import { type RingOptions, RingProcess, until } from './ring-process.ts';

const proxyHost = PeerLinks.hostOf(0);
/** The proxy's number for a node whose ID it does not know. */
const anyDialler = -1;
const listener = 0;

export class RegionProcesses {
  readonly rings: RingProcess[] = [];
  readonly #links = new PeerLinks();
  readonly #seeds: string[] = [];

  /** Starts region `r1`, `r2` and so on, and waits until it serves clients. */
  async add(options: RingOptions): Promise<RingProcess> {
    const { nodes, directives = [] } = options;
    const first = await reservePorts(nodes);
    const seeds = this.#seeds.length === 0 ? [] : ['--region-seeds', this.#seeds.join()];
    const own = ['--region', `r${this.rings.length + 1}`, '--region-announce-host', proxyHost];
    const ring = await RingProcess.start({
      ...options,
      directives: [...own, ...seeds, ...directives],
      nodeDirectives: (index) => ['--region-port', `${first + index}`],
      prepare: ({ host }, index) =>
        this.#links.open({ host, peerHost: proxyHost, peerPort: first + index }, listener),
    });
    this.rings.push(ring);
    this.#seeds.push(`${proxyHost}:${first}`);
    return ring;
  }

  /** Sets the condition of all links between regions, in both directions. */
  set(condition: LinkCondition): void {
    this.#links.setBetween([anyDialler], [listener], condition);
  }

  /** Waits until every region holds all writes that have been acknowledged. */
  async sync(timeoutMs?: number): Promise<void> {
    const { client } = (this.rings[0] as RingProcess).node(0);
    const isCaughtUp = async () => (await client.call('DYN.REGION', 'WAIT', 20_000)) === 'OK';
    await until('the regions have caught up', isCaughtUp, timeoutMs);
  }

  async remove(): Promise<void> {
    await Promise.all(this.rings.map((ring) => ring.remove()));
    this.#links.close();
  }
}
