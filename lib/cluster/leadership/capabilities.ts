/**
 * Feature negotiation for rolling upgrades. Every ping advertises the features that its sender
 * supports.
 *
 * To add a feature that other members must understand (a message, storage format or protocol rule):
 *
 *   1. Append its name to `capabilityNames` in the commit that implements it.
 *   2. Check for it before affecting other nodes. `ring.allSupport(name)` is true if all members
 *      support it. Otherwise `ring.requireAll(name, 'EVAL')` throws a client error that names a
 *      member that needs upgrading.
 *
 * `ring` is the `RingView`. Commands have the same two methods on `ClusterDeps.members`.
 *
 * A member that is down keeps the capabilities it last advertised. A member that this process has
 * never heard from is assumed to have the set common to all members. That set is persisted and also
 * sent in pings, because a newly joined node knows nothing about a member that is already down.
 */

import { ByteReader } from '../../base/byte-reader.ts';
import { ByteWriter } from '../../base/byte-writer.ts';
import { noop } from '../../base/maybe-promise.ts';
import type { System } from '../../base/runtime/interfaces.ts';
import { nodeMetadataKey } from '../../storage/engine/keys.ts';
import { encodeNodeMetadata } from '../../storage/engine/node-metadata.ts';
import { guardRow } from '../../storage/engine/row.ts';
import type { Store } from '../../storage/engine/store.ts';
import { corruptRow, readMetadataRow } from '../membership/mirrored-rows.ts';

/**
 * Each name's index is its bit in a ping. Append only, up to 31 names. Every peer has those up to
 * `pipeline`; they are still advertised because 0.2.0 checks them.
 */
const capabilityNames = [
  'leadership',
  'transactions',
  'trim',
  'collections',
  'forward-all',
  'unacked-pops',
  'same-slot',
  'strays',
  'chunks',
  'fields',
  'script-batches',
  'users',
  'stretches',
  'cursors',
  'shared-unacked-pops',
  'keyless-batches',
  'more-databases',
  'database-acls',
  'read-reports',
  'repeated-values',
  // Version 0.2.0. In the stored common set, it shows that every member has reached that version.
  'pipeline',
  // Makes `members_outdated` count the members that run 0.2.0.
  'version-0.3',
  'sloppy-writes',
  'counters',
  'operator-tools',
  'ordered-commit',
  'cross-group',
  'piecewise-values',
  // Field expiry, eviction and the commands added since Redis 7.0.
  'redis-8',
  // Separate recovery of proposals, chained requests, relayed pop acknowledgements and key times.
  'version-0.4',
] as const;
export type Capability = (typeof capabilityNames)[number];

/** A set of capabilities, one bit each. */
export type CapabilitySet = number;

export const localCapabilities: CapabilitySet = 2 ** capabilityNames.length - 1;

export function hasCapability(capabilities: CapabilitySet, capability: Capability): boolean {
  return (capabilities & (1 << capabilityNames.indexOf(capability))) !== 0;
}

/** True if members with this common set write data that 0.2.0 cannot read. */
function allowsNewFormats(common: CapabilitySet): boolean {
  return hasCapability(common, 'sloppy-writes') || hasCapability(common, 'counters');
}

export interface MemberCapabilitiesOptions {
  /** The last known set of capabilities common to all members. */
  readonly common: CapabilitySet;
  /** The set stored on disk, if it differs from `common`. */
  readonly persisted?: CapabilitySet;
  /** Returns the other members whose capabilities must be considered. */
  readonly others: () => readonly number[];
  /** Persists a new common set for the next start. */
  readonly persist: (common: CapabilitySet) => void;
}

/** Tracks the capabilities that each member has advertised. */
export class MemberCapabilities {
  readonly #options: MemberCapabilitiesOptions;
  readonly #announced = new Map<number, CapabilitySet>();
  #common: CapabilitySet;
  #persisted: CapabilitySet;

  constructor(options: MemberCapabilitiesOptions) {
    this.#options = options;
    this.#common = options.common;
    this.#persisted = options.persisted ?? options.common;
  }

  /** The capabilities that all members support, as far as this node knows. */
  get common(): CapabilitySet {
    return this.#common;
  }

  /** True if the ring may hold data that 0.2.0 cannot read. */
  get usesNewFormats(): boolean {
    return allowsNewFormats(this.#persisted);
  }

  of(member: number): CapabilitySet {
    return this.#announced.get(member) ?? this.#common;
  }

  /** Records a member's capabilities. `common` is that member's view of the ring-wide set. */
  update(member: number, capabilities: CapabilitySet, common: CapabilitySet): void {
    // While the common set is incomplete, always recompute it: the member that limited it may have
    // been removed.
    const isComplete = this.#common === localCapabilities;
    if (isComplete && this.#announced.get(member) === capabilities) return;
    this.#announced.set(member, capabilities);
    const others = this.#options.others();
    const assumed = this.#common | common;
    const known = others.reduce(
      (all, other) => all & (this.#announced.get(other) ?? assumed),
      localCapabilities,
    );
    this.#common = known;
    if (known === this.#persisted) return;
    this.#persisted = known;
    this.#options.persist(known);
  }
}

const rowName = 'capabilities';

/**
 * Loads the stored common set. A missing or corrupt row yields the empty set, which is safe because
 * members advertise their capabilities again.
 */
export async function loadCommonCapabilities(store: Store): Promise<CapabilitySet> {
  const found = await readMetadataRow(store, nodeMetadataKey(rowName), (bytes) =>
    new ByteReader('a capability set', bytes).varint(),
  );
  return found === undefined || found === corruptRow ? 0 : found;
}

export function saveCommonCapabilities(
  store: Store,
  { hashes }: System,
  common: CapabilitySet,
): void {
  const bytes = new ByteWriter(8).varint(common).finish();
  const change = encodeNodeMetadata(rowName, bytes, hashes.crc32);
  // Version 0.2.0 reads this row at startup, before it could misread any data.
  if (allowsNewFormats(common)) guardRow(change.key, change.row as Buffer, hashes.crc32);
  store.write([change]).listen(noop, noop);
}
