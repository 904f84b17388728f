/**
 * Checkers for the set, session and queue workloads. A set member must remain until a client
 * removes it and must not reappear afterwards, because each member is added once and a removal
 * supersedes the addition it observed. A session is a hash whose TTL is refreshed on use; it must
 * neither lose recent writes nor outlive its TTL. A queue must not lose items.
 */
import { checkCart, mergeCartItems } from './cart.ts';
import type { Operation } from './history.ts';

export const sessionMs = 3000;
/** Tolerance for clock differences between clients and nodes, and for delays on a busy machine. */
const slackMs = 1000;

export interface SetVerdict {
  readonly lost: readonly string[];
  readonly back: readonly string[];
  readonly invented: readonly string[];
}

/**
 * Checks the members of a set. In `changes`, SADD is a write of the member, and SREM is an empty
 * write with the member in `seen`.
 */
export function checkSet(live: readonly string[], changes: readonly Operation[]): SetVerdict {
  const issued = changes.filter(({ outcome }) => outcome !== 'refused');
  const known = mergeCartItems(issued.map(({ value = '' }) => value));
  // An uncertain SADD may have been applied twice, the second time after the removal.
  const added = new Set(changes.map(({ value, outcome }) => (outcome === 'ok' ? value : '')));
  const { lost, back } = checkCart(live, changes);
  return {
    lost,
    back: back.filter((item) => added.has(item)),
    invented: live.filter((item) => !known.has(item)),
  };
}

export interface QueueVerdict {
  /** Acknowledged items that are neither in the queue nor were delivered to a client. */
  readonly lost: readonly string[];
  /** Items delivered more than twice. One redelivery is allowed during a fault. */
  readonly repeated: readonly string[];
  readonly invented: readonly string[];
}

/**
 * Checks a list, sorted set or stream that is used as a queue. In `changes`, a write is a push, and
 * a delete is a pop with its item in `found`. Each uncertain pop may account for one missing item,
 * because the nodes may still be waiting for its delivery to be confirmed.
 */
export function checkQueue(live: readonly string[], changes: readonly Operation[]): QueueVerdict {
  const pops = changes.filter(({ action }) => action === 'delete');
  const deliveries = new Map<string, number>();
  for (const item of pops.flatMap(({ found = [] }) => found)) {
    deliveries.set(item, (deliveries.get(item) ?? 0) + 1);
  }
  const queued = new Set(live);
  const added = changes.filter(
    ({ action, outcome }) => action === 'write' && outcome !== 'refused',
  );
  const missing = added.flatMap(({ outcome, value = '' }) =>
    outcome === 'ok' && !queued.has(value) && !deliveries.has(value) ? [value] : [],
  );
  const uncertainPops = pops.filter(({ outcome }) => outcome === 'uncertain').length;
  const known = new Set(added.map(({ value }) => value));
  return {
    lost: missing.length > uncertainPops ? missing : [],
    repeated: [...deliveries].flatMap(([item, count]) => (count > 2 ? [item] : [])),
    invented: [...queued, ...deliveries.keys()].filter((item) => !known.has(item)),
  };
}

export type SessionVerdict = 'fine' | 'stale' | 'outlived';

/**
 * Checks one read of a session. Each refresh stores its value as a field and resets the TTL to
 * `sessionMs`.
 */
export function checkSession(
  { found = [], atMs, endMs }: Operation,
  refreshes: readonly Operation[],
): SessionVerdict {
  const before = refreshes.filter((one) => one.outcome !== 'refused' && one.atMs <= endMs);
  const mayLive = (one: Operation): boolean =>
    one.outcome === 'uncertain' || one.endMs + sessionMs + slackMs >= atMs;
  if (found.length > 0 && !before.some(mayLive)) return 'outlived';
  const mustLive = (one: Operation): boolean =>
    one.outcome === 'ok' && one.endMs < atMs && one.atMs + sessionMs - slackMs > endMs;
  const missed = before.some((one) => mustLive(one) && !found.includes(one.value ?? ''));
  return missed ? 'stale' : 'fine';
}
