/**
 * Extends FLUSHDB and FLUSHALL to all regions. A region that missed a flush would lose its later
 * increments of the flushed counters, so each must be reachable (rule: flush by timestamp).
 */

import { emptyBytes } from '../../base/bytes.ts';
import { RedisError } from '../../base/errors.ts';
import { linkKinds } from '../../cluster/regions/link-messages.ts';
import { readWhole } from '../../cluster/regions/region-codec.ts';
import type { RegionLinks } from '../../cluster/regions/region-links.ts';
import type { RemoteRegion } from '../../cluster/regions/remote-region.ts';
import { isTransientError } from '../../cluster/transport/transport.ts';
import { msToClockTicks, type Timestamp } from '../../model/causal/hybrid-clock.ts';
import {
  chooseFlushTimestamp,
  decodeFlush,
  encodeFlush,
  encodeTimestamp,
  type FlushDeps,
  sendFlush,
} from '../replicator/ring-flush.ts';

type Links = Pick<RegionLinks, 'handle' | 'remotes'>;

export class RegionFlush {
  /** Without `regions`, so that a flush from another region stays in this one. */
  readonly #ring: FlushDeps;
  readonly #links: Links;

  constructor(deps: FlushDeps, links: Links) {
    this.#ring = { ...deps, regions: undefined };
    this.#links = links;
  }

  start(): void {
    this.#links.handle(linkKinds.prepareFlush, async ({ body }) =>
      encodeTimestamp(await chooseFlushTimestamp(this.#ring, decodeFlush(body).dbs)),
    );
    this.#links.handle(linkKinds.flush, async ({ body }) => {
      await sendFlush(this.#ring, decodeFlush(body));
      return emptyBytes;
    });
  }

  /** See `RegionHooks.prepareFlush`. */
  async prepare(dbs: readonly number[]): Promise<Timestamp> {
    const { remotes } = this.#links;
    const body = encodeFlush({ dbs, timestamp: 0 });
    const chosen = await Promise.all(remotes.map((remote) => this.#prepareIn(remote, body)));
    const slowestMs = Math.max(0, ...remotes.map(({ roundTripMs }) => roundTripMs));
    return Math.max(0, ...chosen) + msToClockTicks(slowestMs);
  }

  /** See `RegionHooks.flush`. */
  async send(body: Buffer): Promise<readonly string[]> {
    const calls = this.#links.remotes.map((remote) =>
      remote.call(linkKinds.flush, body, this.#timeoutFor(remote)).then(
        () => [],
        () => [remote.name],
      ),
    );
    return (await Promise.all(calls)).flat();
  }

  async #prepareIn(remote: RemoteRegion, body: Buffer): Promise<Timestamp> {
    const refuse = (problem: string): RedisError =>
      new RedisError(`CLUSTERDOWN region ${remote.name} ${problem}; nothing was flushed`);
    if (!remote.isUp) throw refuse('is unreachable');
    if (remote.isClockOff) throw refuse('has a clock that is more than a second off');
    try {
      return await remote
        .call(linkKinds.prepareFlush, body, this.#timeoutFor(remote))
        .then((reply) => readWhole('a timestamp', reply, (reader) => reader.timestamp()));
    } catch (error) {
      throw isTransientError(error) ? refuse(`is not ready (${error.message})`) : error;
    }
  }

  #timeoutFor({ roundTripMs }: RemoteRegion): number {
    return this.#ring.settings().timeoutMs / 2 + 2 * roundTripMs;
  }
}
