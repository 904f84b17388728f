/** Quorum sizes, and what a request may do when too few owners are reachable (rule: sloppy writes). */

/** The settings of a database that apply while owners are unreachable. */
export interface FailureSettings {
  /** `quorum-strict`: only owners count toward a quorum. */
  readonly strict: boolean;
  /** `sloppy-increments`: increments may execute without a read quorum. */
  readonly sloppyIncrements: boolean;
  /** `sloppy-reads`: reads may be answered by fewer than R owners. */
  readonly sloppyReads: boolean;
}

export interface Quorum extends FailureSettings {
  readonly n: number;
  readonly r: number;
  readonly w: number;
  /**
   * The configured W, not capped at N. A write needs this many copies if the ring grows while it is
   * in flight.
   */
  readonly configuredW: number;
}

/**
 * Where a write may execute without a read quorum, from least to most permissive.
 *
 *   nowhere   its effect depends on data that the node may lack
 *   owner     on any owner, because it removes only what it sees
 *   anywhere  also on a fallback, because it only adds
 */
const sloppyScopes = ['nowhere', 'owner', 'anywhere'] as const;
/** `read` is for a request that writes nothing, and that any intact owner may answer. */
export type SloppyScope = (typeof sloppyScopes)[number] | 'read';

/** Equal policies are the same object. */
export interface QuorumPolicy {
  /** Overrides `quorum-strict` unless undefined. */
  readonly strict: boolean | undefined;
  readonly sloppy: SloppyScope;
  /** The 4-bit encoding used in the peer protocol. */
  readonly code: number;
  /** Rules out ordered commit. Only the client's node needs to know, so `code` omits it. */
  readonly isDirect?: true;
}

const policies: readonly QuorumPolicy[] = [undefined, true, false].flatMap((strict, row) =>
  sloppyScopes.map((sloppy, column) => ({ strict, sloppy, code: 3 * row + column })),
);

/** The policy of a sloppy read. It must not be sent to a 0.3.0 peer, which cannot decode it. */
const sloppyReadPolicy: QuorumPolicy = { strict: false, sloppy: 'read', code: policies.length };

export function quorumPolicy(strict: boolean | undefined, sloppy: SloppyScope): QuorumPolicy {
  if (sloppy === 'read') return strict ? quorumPolicy(true, 'nowhere') : sloppyReadPolicy;
  const row = strict === undefined ? 0 : strict ? 1 : 2;
  const column = sloppy === 'nowhere' ? 0 : sloppy === 'owner' ? 1 : 2;
  return policies[3 * row + column] as QuorumPolicy;
}

export function quorumPolicyOfCode(code: number): QuorumPolicy | undefined {
  return code === sloppyReadPolicy.code ? sloppyReadPolicy : policies[code];
}

export const defaultPolicy: QuorumPolicy = quorumPolicy(undefined, 'nowhere');

/** Strict quorums without ordered commit, for a node that has exclusive access by other means. */
export const soleWriterPolicy: QuorumPolicy = { ...quorumPolicy(true, 'nowhere'), isDirect: true };

/** True if only owners count toward the quorums of a request in this database. */
export function isStrict(
  { settings }: { readonly settings: () => { quorum(db: number): Quorum } },
  { strict }: { readonly strict?: boolean | undefined },
  db: number,
): boolean {
  return strict ?? settings().quorum(db).strict;
}
