/** The keys of the sloppy workload (sloppy.ts): their commands, history and expected final state. */

import type { CommandArg } from './sim-connection.ts';
import { maxTimestampLeadMs } from './workload-harness.ts';

/** In these commands, `@` stands for the key and `#` for an item. */
export const collectionTypes = {
  hash: { add: 'HSET @ # 1', read: 'HKEYS @', count: 'HLEN @', remove: 'HDEL @ #' },
  set: { add: 'SADD @ #', read: 'SMEMBERS @', count: 'SCARD @', remove: 'SREM @ #' },
  zset: { add: 'ZADD @ 1 #', read: 'ZRANGE @ 0 -1', count: 'ZCARD @', remove: 'ZREM @ #' },
  list: { add: 'RPUSH @ #', read: 'LRANGE @ 0 -1', count: 'LLEN @', remove: 'LREM @ 0 #' },
  stream: { add: 'XADD @ * f #', read: 'XRANGE @ - +', count: 'XLEN @', remove: 'XDEL @ #' },
} as const;
export type CollectionType = keyof typeof collectionTypes;

/**
 * What happens to a key besides additions:
 *
 *   edited     single items are removed
 *   deleted    DEL
 *   drained    a transaction reads the key and deletes it
 *   session    every addition also sets a long TTL
 *   volatile   it gets a long TTL before the faults
 *   expiring   it gets a TTL before the faults, and expires during them
 */
export const keyRoles = [
  'edited',
  'deleted',
  'drained',
  'session',
  'volatile',
  'expiring',
] as const;
export type KeyRole = (typeof keyRoles)[number];

export type Outcome = 'acknowledged' | 'refused' | 'uncertain';

export interface Addition {
  readonly item: string;
  /** The argument that removes the item. */
  readonly id: string;
  readonly outcome: Outcome;
  readonly fromMs: number;
  readonly untilMs: number;
}

export function outcomeOf(reply: unknown): Outcome {
  if (reply === undefined) return 'uncertain';
  if (typeof reply !== 'string' || !reply.startsWith('-')) return 'acknowledged';
  return reply.startsWith('-UNCERTAIN') ? 'uncertain' : 'refused';
}

export function itemsIn(reply: unknown): readonly string[] {
  return JSON.stringify(reply).match(/\bv\d+\b/g) ?? [];
}

export class TrackedKey {
  readonly name: string;
  readonly type: CollectionType;
  readonly role: KeyRole;
  readonly additions: Addition[] = [];
  /** Items that were on all owners before the first fault. */
  initial: readonly string[] = [];
  /** Items that must be absent, and items that may be. */
  readonly removed = new Set<string>();
  readonly maybeRemoved = new Set<string>();
  expiresAtMs = Number.NEGATIVE_INFINITY;
  /** Additions that started before this time may have been deleted with the whole key. */
  #clearedUntilMs = Number.NEGATIVE_INFINITY;

  constructor(name: string, type: CollectionType, role: KeyRole) {
    this.name = name;
    this.type = type;
    this.role = role;
  }

  command(action: 'add' | 'read' | 'count' | 'remove', item = ''): readonly CommandArg[] {
    return collectionTypes[this.type][action].replace('@', this.name).replace('#', item).split(' ');
  }

  /** Records a delete that did not report its items, and took effect by `untilMs` if at all. */
  recordClear(outcome: Outcome, untilMs: number): void {
    if (outcome === 'refused') return;
    this.#clearedUntilMs = Math.max(this.#clearedUntilMs, untilMs);
    if (outcome === 'acknowledged') for (const item of this.initial) this.removed.add(item);
  }

  /** Returns the violations in the final contents, length and TTL. A flush removes the expiry. */
  check([contents, count, ttl]: readonly unknown[], mayBeFlushed: boolean): string[] {
    const items = itemsIn(contents);
    const failures: string[] = [];
    if (count !== items.length) failures.push(`S1: length ${count} for ${items.length} items`);
    for (const { item, outcome, fromMs, untilMs } of this.additions) {
      const copies = items.filter((other) => other === item).length;
      const isAcknowledged = outcome === 'acknowledged';
      const hasExpired = isAcknowledged && untilMs + maxTimestampLeadMs < this.expiresAtMs;
      const isRemoved = (hasExpired && !mayBeFlushed) || this.removed.has(item);
      const mayBeAbsent =
        isRemoved || this.maybeRemoved.has(item) || fromMs <= this.#clearedUntilMs;
      if (copies > 1) failures.push(`S1: ${item} is duplicated`);
      if (copies === 0 && isAcknowledged && !mayBeAbsent) failures.push(`S1: ${item} is lost`);
      if (copies > 0 && outcome === 'refused') failures.push(`S2: refused ${item} is present`);
      if (copies > 0 && isRemoved) failures.push(`S3: ${item} has returned`);
    }
    if (ttl === -1 && this.#needsExpiry(items)) failures.push('S4: the expiry is lost');
    return failures.map((failure) => `${failure} in ${this.name}`);
  }

  #needsExpiry(items: readonly string[]): boolean {
    if (this.role === 'volatile') return this.initial.some((item) => items.includes(item));
    return (
      this.role === 'session' &&
      this.additions.some(({ item, outcome }) => outcome === 'acknowledged' && items.includes(item))
    );
  }
}
