/**
 * The replicated form of ACL users (rule: ring-wide users). Each user is a list of changes, which
 * every node replays in the same order. Merging two lists keeps the changes of both, so editing one
 * rule never undoes a concurrent deletion or password change.
 */

import { describePermissions } from './description.ts';
import {
  type AclRuleContext,
  applyAclRules,
  defaultPermissions,
  joinSelectors,
  type UserPermissions,
} from './permissions.ts';

/**
 * `adopt` copies a user from a node's configuration, as the starting point of its first edits.
 * `replace` and `delete` supersede all earlier changes. The order is part of the stored format.
 */
export const userChangeKinds = ['adopt', 'edit', 'replace', 'delete'] as const;

export interface UserChange {
  readonly kind: (typeof userChangeKinds)[number];
  /** Ring time, raised above that of every earlier change that the writer knew. */
  readonly atMs: number;
  /** A random number that orders changes with equal times. */
  readonly nonce: number;
  /** The writer's `acl-pubsub-default`, on which the meaning of the rules depends. */
  readonly allChannels: boolean;
  /** ACL SETUSER rules in latin1, with hashes in place of passwords. */
  readonly rules: readonly string[];
}

/** Changes in replay order. Only the first can be other than an `edit`. */
export type UserHistory = readonly UserChange[];
export type UserTable = ReadonlyMap<string, UserHistory>;

/** Compaction keeps this many changes, and all that are younger than `minCompactedAgeMs`. */
const keptChanges = 16;
const minCompactedAgeMs = 3_600_000;

function compareChanges(a: UserChange, b: UserChange): number {
  const order =
    a.atMs - b.atMs ||
    a.nonce - b.nonce ||
    userChangeKinds.indexOf(a.kind) - userChangeKinds.indexOf(b.kind);
  if (order !== 0) return order;
  // Two nodes may have compacted different histories up to the same change.
  const [first, second] = [a.rules.join(' '), b.rules.join(' ')];
  return Number(first > second) - Number(first < second);
}

/** Commutative, associative and idempotent. Returns `ours` itself if `theirs` adds nothing. */
export function mergeHistories(ours: UserHistory, theirs: UserHistory): UserHistory {
  const all = [...ours, ...theirs].sort(compareChanges).filter((change, at, sorted) => {
    const previous = sorted[at - 1];
    return previous === undefined || compareChanges(previous, change) !== 0;
  });
  const resetAt = all.findLastIndex(({ kind }) => kind === 'replace' || kind === 'delete');
  const first = all[resetAt] ?? all.findLast(({ kind }) => kind === 'adopt');
  const edits = all.slice(resetAt + 1).filter(({ kind }) => kind === 'edit');
  const merged = first === undefined ? edits : [first, ...edits];
  return merged.length === ours.length && merged.every((change, at) => change === ours[at])
    ? ours
    : merged;
}

/** Returns undefined for a deleted user. Skips rules that a concurrent change has invalidated. */
export function replayHistory(
  history: UserHistory,
  context: AclRuleContext,
): UserPermissions | undefined {
  let permissions: UserPermissions | undefined;
  for (const { kind, allChannels, rules } of history) {
    if (kind === 'delete') continue;
    const terms = { ...context, allChannels };
    permissions = applyAclRules(permissions ?? defaultPermissions(terms), rules, terms, () => {});
  }
  return permissions;
}

/** Returns the rules that give a new user these permissions. */
export function rulesOf(
  permissions: UserPermissions,
  { catalogue }: AclRuleContext,
): readonly string[] {
  return joinSelectors(describePermissions(permissions, catalogue).split(' ')).rules;
}

/** Replaces old changes with their result. */
export function compactHistory(
  history: UserHistory,
  nowMs: number,
  context: AclRuleContext,
): UserHistory {
  const count =
    1 +
    history.slice(0, -keptChanges).findLastIndex(({ atMs }) => nowMs - atMs > minCompactedAgeMs);
  const last = history[count - 1];
  const permissions = replayHistory(history.slice(0, count), context);
  if (last?.kind !== 'edit' || permissions === undefined) return history;
  return [
    { ...last, kind: 'replace', rules: rulesOf(permissions, context) },
    ...history.slice(count),
  ];
}
