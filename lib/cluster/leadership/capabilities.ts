/**
 * What a member can do beyond the first release, so that a ring is upgraded node by node while it
 * serves. Every ping ends with what its sender can do. Nodes of the first release end their pings
 * before that, and so announce nothing.
 *
 * A feature that other members must understand (a message, a stored form, a rule that all follow):
 *
 *   1. Append its name to `capabilities` in the commit that makes it work.
 *   2. Ask before the first effect on others. `ring.allCan('units')` says whether all members can;
 *      `ring.requireAll('units', 'EVAL')` throws what a client is told otherwise:
 *      `-ERR EVAL has to wait until all members run this version; n2 does not`.
 *
 * `ring` is the `RingView`; commands have the same two questions in `ClusterPort.members`.
 *
 * A member that is away counts by what it said last. For one that this process has never heard, the
 * disk remembers what all members could do together, and so do the others: a node that has just
 * joined has heard nothing of a member that is gone by then.
 */
import { ByteReader } from '../../base/byte-reader.ts';
import { ByteWriter } from '../../base/byte-writer.ts';
import { nothing } from '../../base/later.ts';
import type { System } from '../../base/runtime/ports.ts';
import { metaKey } from '../../storage/engine/keys.ts';
import { sealMeta } from '../../storage/engine/meta.ts';
import type { Store } from '../../storage/engine/store.ts';
import { damaged, readRow } from '../membership/kept-rows.ts';

/** A name's place is its bit in a ping: append only, up to 31 names. */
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
  /** What all members could do together when that was known last. */
  readonly common: Abilities;
  /** What the disk has of that, if it is something else. */
  readonly remembered?: Abilities;
  /** The members that count, except this node. */
  readonly others: () => readonly number[];
  /** Keeps a new `common` for the next start. */
  readonly remember: (common: Abilities) => void;
}

/** What each member has announced. */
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

  /** What all members can do together, as far as this node knows. */
  get common(): Abilities {
    return this.#common;
  }

  of(member: number): Abilities {
    return this.#announced.get(member) ?? this.#common;
  }

  /** `common`: what the member knows of all. */
  hear(member: number, abilities: Abilities, common: Abilities): void {
    // Else a member may count that is given up since.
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

/** What is not there or cannot be read counts as nothing: members will announce it again. */
export async function readCommon(store: Store): Promise<Abilities> {
  const found = await readRow(store, metaKey(rowName), (bytes) =>
    new ByteReader('a set of capabilities', bytes).varint(),
  );
  return found === undefined || found === damaged ? 0 : found;
}

export function rememberCommon(store: Store, { hashes }: System, common: Abilities): void {
  const bytes = new ByteWriter(8).varint(common).done();
  store.write([sealMeta(rowName, bytes, hashes.crc32)]).listen(nothing, nothing);
}
