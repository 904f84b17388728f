/**
 * Implements DYN.EXPLAIN, which reports each owner's version of a key or element and any
 * undelivered hints.
 */

import type { RingView } from '../../cluster/leadership/ring-view.ts';
import type { RecordKey } from '../../storage/records/place.ts';
import type { HintKind } from '../../storage/records/standing.ts';
import type { HintStore } from '../../storage/replica/hint-store.ts';
import type { Replica } from '../../storage/replica/replica.ts';
import { askAll } from './common/ask-all.ts';
import type { Explanation } from './common/coordinator.ts';
import { readHead } from './common/heads.ts';
import { holdingOf, nothingHeld } from './common/holding.ts';
import type { AskingParts, SlotHashes } from './common/parts.ts';
import { peerKinds } from './common/peer-kinds.ts';
import { encodeRead } from './reads/read-messages.ts';

export interface KnowledgeParts {
  readonly hints: HintStore;
  readonly mac: (bytes: Buffer) => Buffer;
  readonly replica: Replica;
  readonly ring: RingView;
  readonly trees: SlotHashes;
}

/** One member's report on a key. Sent as JSON, because speed does not matter here. */
export interface Knowledge {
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
export async function knowledgeOfAll(
  parts: AskingParts & KnowledgeParts,
  place: RecordKey,
): Promise<ReadonlyMap<number, Knowledge>> {
  const answers = await askAll(parts, peerKinds.explain, requestFor(parts, place), {
    here: () => ownKnowledge(parts, place),
    decode: (body) => JSON.parse(body.toString()) as Knowledge,
  });
  return new Map(answers.map(({ member, answer }) => [member, answer]));
}

export async function explain(
  parts: AskingParts & KnowledgeParts,
  place: RecordKey,
): Promise<Explanation> {
  const { ring } = parts;
  const known = await knowledgeOfAll(parts, place);
  return {
    slot: place.slot,
    partition: ring.partitionOf(place.slot),
    layout: ring.readLayout.version,
    owners: ring.ownersOf(place.slot).map((owner) => ({
      node: ring.nameOf(owner),
      state: ring.status(owner),
      version: known.get(owner)?.version ?? undefined,
      siblings: known.get(owner)?.siblings ?? 0,
    })),
    hints: [...known].flatMap(([member, { hints }]) =>
      hints.map(({ target, kind }) => ({
        holder: ring.nameOf(member),
        target: ring.nameOf(ring.numberOf(target) ?? -1) || target,
        kind,
      })),
    ),
  };
}

export async function ownKnowledge(parts: KnowledgeParts, place: RecordKey): Promise<Knowledge> {
  const { ring, replica, hints, trees } = parts;
  const targets = ring.members.map((_, member) => ring.idBytesOf(member));
  const { version, siblings } = ring.isOwner(place.slot)
    ? await holdingOf(replica, parts.mac, place)
    : nothingHeld;
  const listed = await hints.list(place, targets);
  const hash = trees.complete ? trees.slot(place.slot) : undefined;
  return {
    slotHash: hash && `${hash.low} ${hash.high}`,
    version: version ?? null,
    siblings,
    hints: listed.map(([target, kind]) => ({ target: target.toString('hex'), kind })),
  };
}

export function requestFor(
  parts: { readonly replica: Replica; readonly ring: RingView },
  place: RecordKey,
): Buffer {
  return encodeRead(readHead(parts, place), 'whole', Buffer.alloc(0));
}
