/**
 * Implements DYN.EXPLAIN, which reports each owner's version of a key or element and any
 * undelivered hints.
 */

import type { RingView } from '../../cluster/leadership/ring-view.ts';
import { peerKinds } from '../../cluster/transport/peer-messages.ts';
import type { RecordKey } from '../../storage/records/record-key.ts';
import type { HintKind } from '../../storage/records/record-state.ts';
import type { HintStore } from '../../storage/replica/hint-store.ts';
import type { Replica } from '../../storage/replica/replica.ts';
import { headerForRead } from '../messaging/message-header.ts';
import { queryAllMembers } from '../messaging/query-members.ts';
import type { KeyExplanation } from '../operations/coordinator.ts';
import { noReplicaVersion, readReplicaVersion } from '../operations/replica-version.ts';
import type { PeerCallDeps, SlotHashes } from '../quorum/deps.ts';
import { encodeReadRequest } from '../reads/read-messages.ts';

export interface KeyReportDeps {
  readonly hints: HintStore;
  readonly mac: (bytes: Buffer) => Buffer;
  readonly replica: Replica;
  readonly ring: RingView;
  readonly trees: SlotHashes;
}

/** One member's report on a key. Sent as JSON, because speed does not matter here. */
export interface KeyReport {
  /** Null if the member has no record. */
  readonly version: string | null;
  readonly siblings: number;
  readonly hints: readonly { readonly target: string; readonly kind: HintKind }[];
  /**
   * The member's Merkle hash of the slot. Omitted while its trees are rebuilding, and by older
   * releases.
   */
  readonly slotHash?: string | undefined;
}

/** Returns the report of each member that responds. */
export async function collectKeyReports(
  deps: PeerCallDeps & KeyReportDeps,
  recordKey: RecordKey,
): Promise<ReadonlyMap<number, KeyReport>> {
  const responses = await queryAllMembers(
    deps,
    peerKinds.explain,
    encodeFullReadRequest(deps, recordKey),
    {
      runLocally: () => localKeyReport(deps, recordKey),
      decode: (body) => JSON.parse(body.toString()) as KeyReport,
    },
  );
  return new Map(responses.map(({ member, response }) => [member, response]));
}

export async function explainKey(
  deps: PeerCallDeps & KeyReportDeps,
  recordKey: RecordKey,
): Promise<KeyExplanation> {
  const { ring } = deps;
  const reports = await collectKeyReports(deps, recordKey);
  return {
    slot: recordKey.slot,
    partition: ring.partitionOf(recordKey.slot),
    layout: ring.readLayout.version,
    owners: ring.ownersOf(recordKey.slot).map((owner) => ({
      node: ring.nameOf(owner),
      state: ring.status(owner),
      version: reports.get(owner)?.version ?? undefined,
      siblings: reports.get(owner)?.siblings ?? 0,
    })),
    hints: [...reports].flatMap(([member, { hints }]) =>
      hints.map(({ target, kind }) => ({
        holder: ring.nameOf(member),
        target: ring.nameOf(ring.numberOf(target) ?? -1) || target,
        kind,
      })),
    ),
  };
}

export async function localKeyReport(
  deps: KeyReportDeps,
  recordKey: RecordKey,
): Promise<KeyReport> {
  const { ring, replica, hints, trees } = deps;
  const targets = ring.members.map((_, member) => ring.idBytesOf(member));
  const { version, siblings } = ring.isOwner(recordKey.slot)
    ? await readReplicaVersion(replica, deps.mac, recordKey)
    : noReplicaVersion;
  const listed = await hints.list(recordKey, targets);
  const hash = trees.complete ? trees.slot(recordKey.slot) : undefined;
  return {
    slotHash: hash && `${hash.low} ${hash.high}`,
    version: version ?? null,
    siblings,
    hints: listed.map(([target, kind]) => ({ target: target.toString('hex'), kind })),
  };
}

export function encodeFullReadRequest(
  deps: { readonly replica: Replica; readonly ring: RingView },
  recordKey: RecordKey,
): Buffer {
  return encodeReadRequest(headerForRead(deps, recordKey), 'whole', Buffer.alloc(0));
}
