/**
 * Stores the ring-wide users as mirrored node metadata, which FLUSHALL does not touch.
 *
 *   row `user-table` = SHA-256 of the ring key (32) | table (redis/acl/user-table-codec.ts)
 *
 * The hash keeps a node that joins another ring from replicating its former users there.
 */

import type { System } from '../../base/runtime/interfaces.ts';
import {
  MetadataLostError,
  readMirrored,
  sealMirrored,
} from '../../cluster/membership/mirrored-rows.ts';
import type { Topology } from '../../cluster/membership/topology.ts';
import type { UserTable } from '../../redis/acl/user-history.ts';
import { decodeUserTable } from '../../redis/acl/user-table-codec.ts';
import type { Store } from '../../storage/engine/store.ts';

const rowName = 'user-table';

export interface UserRowDeps {
  readonly system: System;
  readonly store: Store;
  readonly topology: Topology;
}

export class UserRow {
  /** False until a table is loaded or fetched, so that an incomplete one is never saved. */
  isInitialized = false;
  readonly #deps: UserRowDeps;
  readonly #ringHash: Buffer;
  #lastSave: { readonly table: Buffer; readonly isSaved: Promise<boolean> } | undefined;

  constructor(deps: UserRowDeps) {
    this.#deps = deps;
    this.#ringHash = deps.system.hashes.sha256(deps.topology.identity.ringKey);
  }

  /** Returns undefined if there is no table, or if it is damaged and peers can replace it. */
  async load(): Promise<UserTable | undefined> {
    const { store, system, topology } = this.#deps;
    const { length } = this.#ringHash;
    const decode = (row: Buffer): UserTable | undefined =>
      this.#ringHash.equals(row.subarray(0, length))
        ? decodeUserTable(row.subarray(length))
        : undefined;
    try {
      const table = await readMirrored(store, rowName, decode, system);
      this.isInitialized = table !== undefined;
      return table;
    } catch (error) {
      if (!(error instanceof MetadataLostError) || topology.isSingleNode) throw error;
      system.log.warning('the stored ring-wide users are unreadable; fetching them from peers');
      return undefined;
    }
  }

  /** Resolves to true once the table is synced. Repeating a successful call writes nothing. */
  save(table: Buffer): Promise<boolean> {
    if (!this.isInitialized) return Promise.resolve(false);
    if (this.#lastSave?.table === table) return this.#lastSave.isSaved;
    const { store, system } = this.#deps;
    const rows = sealMirrored(rowName, Buffer.concat([this.#ringHash, table]), system);
    const isSaved = Promise.all([store.write(rows), store.sync()]).then(
      () => true,
      () => {
        this.#lastSave = undefined;
        return false;
      },
    );
    this.#lastSave = { table, isSaved };
    return isSaved;
  }
}
