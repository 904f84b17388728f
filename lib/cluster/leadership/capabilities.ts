/**
 * Feature negotiation for rolling upgrades. Every ping advertises the features that its sender
 * supports.
 *
 * To add a feature that other members must understand (a message, storage format or protocol rule):
 *
 *   1. Append its name to `capabilityNames` in the commit that implements it.
 *   2. Check for it before affecting other nodes. `RingView.allSupport(name)` is true if all members
 *      support it, and `RingView.supports(member, name)` if one does.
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

/** The first bits of a set stand for features of 0.3.0, which every peer has. That release checks them. */
const baselineBits = 29;
/** The features added since then, in the order of their bits. Append only, up to 31 bits in all. */
const capabilityNames = [
  // Separate recovery of proposals, chained requests, relayed pop acknowledgements, key times,
  // synced commits, pings on demand and ring snapshots.
  'version-0.4',
] as const;
export type Capability = (typeof capabilityNames)[number];

/** A set of capabilities, one bit each. */
export type CapabilitySet = number;

export const baselineCapabilities: CapabilitySet = 2 ** baselineBits - 1;
export const localCapabilities: CapabilitySet = 2 ** (baselineBits + capabilityNames.length) - 1;
/** The bit of the first release that stored collections in chunks. */
const chunksBit = 1 << 8;

export function hasCapability(capabilities: CapabilitySet, capability: Capability): boolean {
  if (capabilities === localCapabilities) return true;
  return (capabilities & (1 << (baselineBits + capabilityNames.indexOf(capability)))) !== 0;
}

/** True if a ring with this common set has been upgraded to 0.3.0 or later. */
function includesBaseline(common: CapabilitySet): boolean {
  return (common & baselineCapabilities) === baselineCapabilities;
}

/** True if a ring with this common set may have stored collections in chunks. */
export function mayHaveChunks(common: CapabilitySet): boolean {
  return (common & chunksBit) !== 0;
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
  readonly #announced: (CapabilitySet | undefined)[] = [];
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

  /** True if the ring has run on 0.3.0 or later, and may hold data that 0.2.0 cannot read. */
  get isUpgraded(): boolean {
    return includesBaseline(this.#common);
  }

  /** Call before the node serves. From then on, releases before 0.3.0 refuse its data directory. */
  markUpgraded(): void {
    if (!this.isUpgraded) this.#setCommon(this.#common | baselineCapabilities);
  }

  of(member: number): CapabilitySet {
    return this.#announced[member] ?? this.#common;
  }

  /** Records a member's capabilities. `common` is that member's view of the ring-wide set. */
  update(member: number, capabilities: CapabilitySet, common: CapabilitySet): void {
    // While the common set is incomplete, always recompute it: the member that limited it may have
    // been removed.
    const isComplete = this.#common === localCapabilities;
    if (isComplete && this.#announced[member] === capabilities) return;
    this.#announced[member] = capabilities;
    const others = this.#options.others();
    const assumed = this.#common | common;
    const known = others.reduce(
      (all, other) => all & (this.#announced[other] ?? assumed),
      localCapabilities,
    );
    this.#setCommon(known);
  }

  #setCommon(common: CapabilitySet): void {
    this.#common = common;
    if (common === this.#persisted) return;
    this.#persisted = common;
    this.#options.persist(common);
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
  if (includesBaseline(common)) guardRow(change.key, change.row as Buffer, hashes.crc32);
  store.write([change]).listen(noop, noop);
}
