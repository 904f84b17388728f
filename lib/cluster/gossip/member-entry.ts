/**
 * A member's gossip entry and the rules for merging entries. All nodes converge regardless of
 * reordering or duplication, because `mergeEntries` is a semilattice join:
 *
 *   merge(a, b) = merge(b, a)    merge(a, merge(b, c)) = merge(merge(a, b), c)    merge(a, a) = a
 *
 * The higher incarnation always wins, and only the member itself can raise it. Within an
 * incarnation the worse state wins (alive < suspect < down < left), as in SWIM. An incarnation
 * normally belongs to one process. If a copied data directory produces two, the greater nonce wins
 * and `cloneNonces` records both.
 *
 *   entry = u8 1 | id (20) | incarnation (7) | u8 state | nonce u48 | varint n |
 *           n clone nonces | member info
 */
import { ByteReader } from '../../base/byte-reader.ts';
import { ByteWriter } from '../../base/byte-writer.ts';
import type { PeerId } from '../transport/transport.ts';
import { type MemberInfo, readMemberInfo, writeMemberInfo } from './member-info.ts';

/** Ordered from best to worst. The indexes are part of the wire format. */
export const gossipStates = ['alive', 'suspect', 'down', 'left'] as const;
export type GossipState = (typeof gossipStates)[number];

export interface MemberEntry {
  readonly id: PeerId;
  /** Boot epoch * 2^20 + counter. Each node persists its own incarnation. */
  readonly incarnation: number;
  readonly state: GossipState;
  readonly info: MemberInfo;
  /** The u48 boot nonce of the process that most recently announced itself as alive. */
  readonly nonce: number;
  /**
   * Boot nonces of processes that ran concurrently under this ID, in ascending order. Normally
   * empty.
   */
  readonly cloneNonces: readonly number[];
}

export const memberIdBytes = 20;
/** If there are more clone nonces than this, only the smallest are kept. */
const maxCloneNonces = 16;

const format = 1;
const initialCapacity = 128;

/** True if `a` takes precedence over `b`, considering only incarnation and state. */
export function supersedes(a: MemberEntry, b: MemberEntry): boolean {
  if (a.incarnation !== b.incarnation) return a.incarnation > b.incarnation;
  return rankOf(a.state) > rankOf(b.state);
}

/** Merges two entries for the same member. Returns `a` itself if `b` adds nothing. */
export function mergeEntries(a: MemberEntry, b: MemberEntry): MemberEntry {
  if (a.incarnation !== b.incarnation) return a.incarnation > b.incarnation ? a : b;
  const state = rankOf(b.state) > rankOf(a.state) ? b.state : a.state;
  const { info, nonce } = winsTieBreak(b, a) ? b : a;
  const cloneNonces = mergeNonces(a.cloneNonces, b.cloneNonces);
  const addsNothing = state === a.state && info === a.info && nonce === a.nonce;
  if (addsNothing && cloneNonces === a.cloneNonces) return a;
  return { id: a.id, incarnation: a.incarnation, state, info, nonce, cloneNonces };
}

/** Returns the sorted union of two nonce lists, or `a` itself if `b` adds nothing. */
export function mergeNonces(a: readonly number[], b: readonly number[]): readonly number[] {
  if (b.length === 0) return a;
  const union = [...new Set([...a, ...b])].sort((x, y) => x - y).slice(0, maxCloneNonces);
  return union.length === a.length && union.every((cloneNonce, at) => cloneNonce === a[at])
    ? a
    : union;
}

export function encodeMemberEntry({
  id,
  incarnation,
  state,
  info,
  nonce,
  cloneNonces,
}: MemberEntry): Buffer {
  const writer = new ByteWriter(initialCapacity)
    .byte(format)
    .bytes(Buffer.from(id, 'hex'))
    .timestamp(incarnation)
    .byte(rankOf(state))
    .u48(nonce)
    .varint(cloneNonces.length);
  for (const cloneNonce of cloneNonces) writer.u48(cloneNonce);
  writeMemberInfo(writer, info);
  return writer.finish();
}

/** Throws a `CodecError` if the entry is malformed. The result does not reference `bytes`. */
export function decodeMemberEntry(bytes: Buffer): MemberEntry {
  const reader = new ByteReader('a member entry', bytes);
  const version = reader.byte();
  if (version !== format) throw reader.error(`has unknown format ${version}`);
  const id = reader.bytes(memberIdBytes).toString('hex');
  const incarnation = reader.timestamp();
  const state = gossipStates[reader.byte()];
  if (state === undefined) throw reader.error('has an unknown state');
  const nonce = reader.u48();
  const cloneNonces = readCloneNonces(reader);
  const info = readMemberInfo(reader);
  reader.expectEnd();
  return { id, incarnation, state, info, nonce, cloneNonces };
}

function readCloneNonces(reader: ByteReader): readonly number[] {
  const count = reader.varint();
  if (count > maxCloneNonces) throw reader.error('has too many clone nonces');
  const cloneNonces: number[] = [];
  for (let index = 0; index < count; index += 1) {
    const cloneNonce = reader.u48();
    if (cloneNonce <= (cloneNonces.at(-1) ?? -1)) throw reader.notCanonical();
    cloneNonces.push(cloneNonce);
  }
  return cloneNonces;
}

function rankOf(state: GossipState): number {
  return gossipStates.indexOf(state);
}

/**
 * Breaks ties between entries of the same incarnation, so that every node picks the same winner.
 */
function winsTieBreak(a: MemberEntry, b: MemberEntry): boolean {
  if (a.nonce !== b.nonce) return a.nonce > b.nonce;
  if (a.info === b.info) return false;
  return Buffer.compare(encodeInfo(a.info), encodeInfo(b.info)) > 0;
}

function encodeInfo(info: MemberInfo): Buffer {
  const writer = new ByteWriter(initialCapacity);
  writeMemberInfo(writer, info);
  return writer.finish();
}
