/**
 * Feature negotiation for rolling upgrades. Every ping advertises the features that its sender
 * supports beyond release 5394cea. Pings from that release lack the field and so advertise none.
 *
 * To add a feature that other members must understand (a message, storage format or protocol rule):
 *
 *   1. Append its name to `capabilityNames` in the commit that implements it.
 *   2. Check for it before affecting other nodes. `ring.allCan('units')` is true if all members
 *      support it. Otherwise `ring.requireAll('units', 'EVAL')` throws a client error that names a
 *      member that needs upgrading.
 *
 * `ring` is the `RingView`. Commands have the same two methods on `ClusterPort.members`.
 *
 * A member that is down keeps the capabilities it last advertised. A member that this process has
 * never heard from is assumed to have the set common to all members. That set is persisted and also
 * sent in pings, because a newly joined node knows nothing about a member that is already down.
 */
import { ByteReader } from '../../base/byte-reader.ts';
import { ByteWriter } from '../../base/byte-writer.ts';
import { noop } from '../../base/later.ts';
import type { System } from '../../base/runtime/ports.ts';
import { nodeMetadataKey } from '../../storage/engine/keys.ts';
import { encodeNodeMetadata } from '../../storage/engine/meta.ts';
import type { Store } from '../../storage/engine/store.ts';
import { damaged, readRow } from '../membership/kept-rows.ts';

/** Each name's index is its bit in a ping. Append only, up to 31 names. */
const capabilities = [
  'take-over',
  'units',
  'trim',
  'collections',
  'forward-all',
  'parcels',
  'same-slot',
  'strays',
  'crates',
  'fields',
  'script-lines',
  'users',
  'stretches',
  'cursors',
  'shared-parcels',
  'keyless-batches',
  'more-databases',
  'database-acls',
  'read-reports',
  'repeated-values',
] as const;
export type Capability = (typeof capabilities)[number];

/** A set of capabilities, one bit each. */
export type Abilities = number;

export const ownAbilities: Abilities = 2 ** capabilities.length - 1;

export function includes(abilities: Abilities, capability: Capability): boolean {
  return (abilities & (1 << capabilities.indexOf(capability))) !== 0;
}

export interface MemberAbilitiesOptions {
  /** The last known set of capabilities common to all members. */
  readonly common: Abilities;
  /** The set stored on disk, if it differs from `common`. */
  readonly remembered?: Abilities;
  /** Returns the other members whose capabilities must be considered. */
  readonly others: () => readonly number[];
  /** Persists a new common set for the next start. */
  readonly remember: (common: Abilities) => void;
}

/** Tracks the capabilities that each member has advertised. */
export class MemberAbilities {
  readonly #options: MemberAbilitiesOptions;
  readonly #announced = new Map<number, Abilities>();
  #common: Abilities;
  #remembered: Abilities;

  constructor(options: MemberAbilitiesOptions) {
    this.#options = options;
    this.#common = options.common;
    this.#remembered = options.remembered ?? options.common;
  }

  /** The capabilities that all members support, as far as this node knows. */
  get common(): Abilities {
    return this.#common;
  }

  of(member: number): Abilities {
    return this.#announced.get(member) ?? this.#common;
  }

  /** Records a member's capabilities. `common` is that member's view of the ring-wide set. */
  hear(member: number, abilities: Abilities, common: Abilities): void {
    // While the common set is incomplete, always recompute it: the member that limited it may have
    // been removed.
    const isComplete = this.#common === ownAbilities;
    if (isComplete && this.#announced.get(member) === abilities) return;
    this.#announced.set(member, abilities);
    const others = this.#options.others();
    const told = this.#common | common;
    const known = others.reduce(
      (all, other) => all & (this.#announced.get(other) ?? told),
      ownAbilities,
    );
    this.#common = known;
    if (known === this.#remembered) return;
    this.#remembered = known;
    this.#options.remember(known);
  }
}

const rowName = 'capabilities';

/**
 * Loads the stored common set. A missing or corrupt row yields the empty set, which is safe because
 * members advertise their capabilities again.
 */
export async function readCommon(store: Store): Promise<Abilities> {
  const found = await readRow(store, nodeMetadataKey(rowName), (bytes) =>
    new ByteReader('a capability set', bytes).varint(),
  );
  return found === undefined || found === damaged ? 0 : found;
}

export function rememberCommon(store: Store, { hashes }: System, common: Abilities): void {
  const bytes = new ByteWriter(8).varint(common).finish();
  store.write([encodeNodeMetadata(rowName, bytes, hashes.crc32)]).listen(noop, noop);
}
