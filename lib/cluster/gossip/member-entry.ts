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
import { type MemberFacts, readFacts, writeFacts } from './member-facts.ts';

/** Ordered from best to worst. The indexes are part of the wire format. */
export const entryStates = ['alive', 'suspect', 'down', 'left'] as const;
export type EntryState = (typeof entryStates)[number];

export interface Entry {
  readonly id: PeerId;
  /** Boot epoch * 2^20 + counter. Each node persists its own incarnation. */
  readonly incarnation: number;
  readonly state: EntryState;
  readonly facts: MemberFacts;
  /** The u48 boot nonce of the process that most recently announced itself as alive. */
  readonly nonce: number;
  /**
   * Boot nonces of processes that ran concurrently under this ID, in ascending order. Normally
   * empty.
   */
  readonly twins: readonly number[];
}

export const idBytes = 20;
/** If there are more clone nonces than this, only the smallest are kept. */
const twinsMax = 16;

const format = 1;
const roomBytes = 128;

/** True if `a` takes precedence over `b`, considering only incarnation and state. */
export function supersedes(a: Entry, b: Entry): boolean {
  if (a.incarnation !== b.incarnation) return a.incarnation > b.incarnation;
  return rankOf(a.state) > rankOf(b.state);
}

/** Merges two entries for the same member. Returns `a` itself if `b` adds nothing. */
export function mergeEntries(a: Entry, b: Entry): Entry {
  if (a.incarnation !== b.incarnation) return a.incarnation > b.incarnation ? a : b;
  const state = rankOf(b.state) > rankOf(a.state) ? b.state : a.state;
  const { facts, nonce } = isGreaterProcess(b, a) ? b : a;
  const twins = unionOf(a.twins, b.twins);
  const addsNothing = state === a.state && facts === a.facts && nonce === a.nonce;
  if (addsNothing && twins === a.twins) return a;
  return { id: a.id, incarnation: a.incarnation, state, facts, nonce, twins };
}

/** Returns the sorted union of two nonce lists, or `a` itself if `b` adds nothing. */
export function unionOf(a: readonly number[], b: readonly number[]): readonly number[] {
  if (b.length === 0) return a;
  const union = [...new Set([...a, ...b])].sort((x, y) => x - y).slice(0, twinsMax);
  return union.length === a.length && union.every((twin, at) => twin === a[at]) ? a : union;
}

export function encodeEntry({ id, incarnation, state, facts, nonce, twins }: Entry): Buffer {
  const writer = new ByteWriter(roomBytes)
    .byte(format)
    .bytes(Buffer.from(id, 'hex'))
    .timestamp(incarnation)
    .byte(rankOf(state))
    .u48(nonce)
    .varint(twins.length);
  for (const twin of twins) writer.u48(twin);
  writeFacts(writer, facts);
  return writer.finish();
}

/** Throws a `CodecError` if the entry is malformed. The result does not reference `bytes`. */
export function decodeEntry(bytes: Buffer): Entry {
  const reader = new ByteReader('a member entry', bytes);
  const found = reader.byte();
  if (found !== format) throw reader.error(`has unknown format ${found}`);
  const id = reader.bytes(idBytes).toString('hex');
  const incarnation = reader.timestamp();
  const state = entryStates[reader.byte()];
  if (state === undefined) throw reader.error('has an unknown state');
  const nonce = reader.u48();
  const twins = readTwins(reader);
  const facts = readFacts(reader);
  reader.expectEnd();
  return { id, incarnation, state, facts, nonce, twins };
}

function readTwins(reader: ByteReader): readonly number[] {
  const count = reader.varint();
  if (count > twinsMax) throw reader.error('has too many clone nonces');
  const twins: number[] = [];
  for (let index = 0; index < count; index += 1) {
    const twin = reader.u48();
    if (twin <= (twins.at(-1) ?? -1)) throw reader.notCanonical();
    twins.push(twin);
  }
  return twins;
}

function rankOf(state: EntryState): number {
  return entryStates.indexOf(state);
}

/**
 * Breaks ties between entries of the same incarnation, so that every node picks the same winner.
 */
function isGreaterProcess(a: Entry, b: Entry): boolean {
  if (a.nonce !== b.nonce) return a.nonce > b.nonce;
  if (a.facts === b.facts) return false;
  return Buffer.compare(factsBytes(a.facts), factsBytes(b.facts)) > 0;
}

function factsBytes(facts: MemberFacts): Buffer {
  const writer = new ByteWriter(roomBytes);
  writeFacts(writer, facts);
  return writer.finish();
}
