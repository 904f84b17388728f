/**
 * Lets the oldest region's reaper treat each other region as one more owner and member (rule: tombstone
 * reaping). The region's gateway repeats each step with the nodes concerned, and combines their replies.
 *
 *   request  u8 peer message kind | varint table version | reap token u48 | that message
 *   reply    as for that message; for `counterShares`, a list of length-prefixed replies
 */

import { ByteReader } from '../../base/byte-reader.ts';
import { ByteWriter } from '../../base/byte-writer.ts';
import { emptyBytes, ownedCopy } from '../../base/bytes.ts';
import { RedisError } from '../../base/errors.ts';
import type { Hash64 } from '../../base/keyed-hash.ts';
import { linkKinds } from '../../cluster/regions/link-messages.ts';
import { readList, readWhole, writeList } from '../../cluster/regions/region-codec.ts';
import type { RegionLinks } from '../../cluster/regions/region-links.ts';
import type { RegionState } from '../../cluster/regions/region-state.ts';
import type { RemoteRegion } from '../../cluster/regions/remote-region.ts';
import { peerKinds } from '../../cluster/transport/peer-messages.ts';
import { PeerError, type PeerId } from '../../cluster/transport/transport.ts';
import type { RecordKey } from '../../storage/records/record-key.ts';
import type { ReaperRing, ReaperSteps, SharedReaping } from '../antientropy/reaper-deps.ts';
import {
  decodePurgeEntries,
  decodeSharesRequest,
  encodeShareReport,
  type PurgeEntry,
} from '../antientropy/reaper-messages.ts';
import type { RecentPurges } from './recent-purges.ts';

export interface RelayedStep {
  readonly kind: number;
  readonly tableVersion: number;
  readonly token: number;
  readonly body: Buffer;
}

export interface ReaperRelayDeps {
  readonly links: Pick<RegionLinks, 'handle' | 'reapingBlocker' | 'reapingObstacle' | 'remotes'>;
  readonly purges: RecentPurges;
  readonly graceMs: number;
  readonly state: RegionState;
  /** See `Heartbeat.reapToken`. */
  reapToken(): number;
}

export class ReaperRelay implements SharedReaping {
  readonly #deps: ReaperRelayDeps;

  constructor(deps: ReaperRelayDeps) {
    this.#deps = deps;
  }

  get hasBeenLinked(): boolean {
    return this.#deps.state.own !== undefined;
  }

  get isBlocked(): boolean {
    const { links, state } = this.#deps;
    return state.isLinked && links.reapingBlocker !== undefined;
  }

  get tableVersion(): number {
    return this.#deps.state.version;
  }

  extend(ring: ReaperRing): ReaperRing {
    const { links, state } = this.#deps;
    const regions = (): readonly PeerId[] => links.remotes.map(peerIdOf);
    return {
      self: ring.self,
      isAlone: false,
      get version() {
        return ring.version;
      },
      get holders() {
        return [...ring.holders, ...regions()];
      },
      get isLayoutStable() {
        return ring.isLayoutStable;
      },
      get isHealthy() {
        if (!state.isLinked) return ring.isHealthy;
        return ring.isHealthy && state.isOldest && links.reapingBlocker === undefined;
      },
      ownersOf: (slot) => [...ring.ownersOf(slot), ...regions()],
    };
  }

  linkTimeMs(): number {
    return this.#deps.state.nowMs();
  }

  /**
   * What this node has stored must stay ahead of `purgedUpToMs` (rule: restored regions). That holds only
   * if it checks its contacts against the same link time as the driver.
   */
  requireRecentContact(): void {
    const { graceMs, state } = this.#deps;
    const isRecent = ({ id }: { readonly id: number }): boolean =>
      state.savedContactAtMs(id) >= state.nowMs() - graceMs / 2;
    if (!state.others.every(isRecent))
      throw new RedisError('ERR this node has not stored a recent contact with every region');
    if (!state.isLeadShared) throw new RedisError('ERR a clock has just stepped back');
  }

  onPurge(purgedUpToMs: number): void {
    const { state } = this.#deps;
    if (state.isLinked) state.merge({ purgedUpToMs });
  }

  onPurged(recordKey: RecordKey, hash: Hash64): void {
    const { purges, state } = this.#deps;
    if (state.isLinked) purges.add(recordKey, hash);
  }

  call(peer: PeerId, kind: number, body: Buffer): PromiseLike<readonly Buffer[]> | undefined {
    if (!peer.startsWith(peerPrefix)) return undefined;
    const { links, state } = this.#deps;
    const remote = links.remotes.find((one) => peerIdOf(one) === peer);
    if (remote === undefined) return Promise.reject(new RedisError(changedMessage));
    const token = remote.heard?.reapToken ?? 0;
    return remote
      .call(linkKinds.reap, encodeRelayedStep({ kind, tableVersion: state.version, token, body }))
      .then(ownedCopy)
      .then((reply) => (kind === peerKinds.counterShares ? decodeReplies(reply) : [reply]));
  }

  /** `ring` and `client` reach only this region's nodes. */
  serve(ring: ReaperRing, client: ReaperSteps): void {
    const { links, reapToken, state } = this.#deps;
    links.handle(linkKinds.reap, async (request) => {
      const { kind, tableVersion, token, body } = decodeRelayedStep(request.body);
      if (tableVersion !== state.version || token !== reapToken())
        throw new RedisError(changedMessage);
      if (links.reapingObstacle !== undefined) throw new RedisError(`ERR ${links.reapingObstacle}`);
      try {
        return await relay(ring, client, kind, body);
      } catch (error) {
        throw error instanceof PeerError
          ? new RedisError(`ERR a member failed: ${error.message}`)
          : error;
      }
    });
  }
}

const peerPrefix = 'region ';
const changedMessage = 'ERR the layout of a region or the list of regions has changed';

/** The ID changes with the region's layout, which voids its confirmations. */
function peerIdOf({ id, heard }: RemoteRegion): PeerId {
  return `${peerPrefix}${id} ${heard?.reapToken ?? 0}`;
}

async function relay(
  ring: ReaperRing,
  client: ReaperSteps,
  kind: number,
  body: Buffer,
): Promise<Buffer> {
  if (kind === peerKinds.strays || kind === peerKinds.recentStrays)
    return client.straySlots(ring.holders, kind === peerKinds.recentStrays);
  if (kind === peerKinds.counterShares) {
    const recordKey = decodeSharesRequest(body).entries[0] as RecordKey;
    const reports = await client.shareReports(ring.ownersOf(recordKey.slot), recordKey);
    const writer = new ByteWriter(256);
    return writeList(writer, reports, (one) =>
      writer.lengthPrefixed(encodeShareReport(one)),
    ).finish();
  }
  const { entries } = decodePurgeEntries(body);
  const groups = groupByOwners(ring, entries);
  if (kind === peerKinds.purge) {
    await Promise.all(groups.map((group) => client.purge(group.owners, group.entries)));
    return emptyBytes;
  }
  if (kind !== peerKinds.confirmDead) throw new RedisError('ERR unknown step of the reaper');
  const agreed = await Promise.all(
    groups.map((group) => client.agreed(group.owners, group.entries)),
  );
  const confirmed = new Set(agreed.flat());
  return Buffer.from(entries.map((entry) => Number(confirmed.has(entry))));
}

interface OwnerGroup {
  readonly owners: readonly PeerId[];
  readonly entries: PurgeEntry[];
}

function groupByOwners(ring: ReaperRing, entries: readonly PurgeEntry[]): readonly OwnerGroup[] {
  const groups = new Map<string, OwnerGroup>();
  for (const entry of entries) {
    const owners = ring.ownersOf(entry.recordKey.slot).toSorted();
    const group = groups.get(owners.join()) ?? { owners, entries: [] };
    groups.set(owners.join(), group);
    group.entries.push(entry);
  }
  return [...groups.values()];
}

export function encodeRelayedStep({ kind, tableVersion, token, body }: RelayedStep): Buffer {
  const writer = new ByteWriter(16 + body.length).byte(kind).varint(tableVersion).u48(token);
  return writer.bytes(body).finish();
}

export function decodeRelayedStep(bytes: Buffer): RelayedStep {
  const reader = new ByteReader('a step of the reaper', bytes);
  return {
    kind: reader.byte(),
    tableVersion: reader.varint(),
    token: reader.u48(),
    body: reader.rest(),
  };
}

function decodeReplies(bytes: Buffer): readonly Buffer[] {
  return readWhole('a list of replies', bytes, (reader) =>
    readList(reader, () => reader.bytes(reader.varint())),
  );
}
