/** This node's copy of the ring-wide users. It keeps the `UserRegistry` and the disk up to date. */

import { RedisError } from '../../base/errors.ts';
import type { System } from '../../base/runtime/interfaces.ts';
import {
  disconnectForbiddenSubscribers,
  disconnectUser,
} from '../../commands/acl/disconnection.ts';
import type { UserUpdate } from '../../commands/core/deps.ts';
import type { Clients } from '../../commands/session/clients.ts';
import type { Session } from '../../commands/session/session.ts';
import type { UserRegistry } from '../../commands/session/users.ts';
import { hashPasswordRule } from '../../redis/acl/permissions.ts';
import {
  compactHistory,
  mergeHistories,
  replayHistory,
  rulesOf,
  type UserChange,
  type UserHistory,
  type UserTable,
} from '../../redis/acl/user-history.ts';
import { encodeUserTable } from '../../redis/acl/user-table-codec.ts';
import type { UserRow } from './user-row.ts';

/** A change that would grow the table beyond this size is rejected. */
const maxTableBytes = 4 * 1024 * 1024;

export interface UserReplicaDeps {
  readonly system: System;
  readonly users: UserRegistry;
  readonly clients: Clients;
}

export class UserReplica {
  /** The encoded table. */
  bytes: Buffer;
  digest: Buffer;
  readonly #deps: UserReplicaDeps;
  readonly #row: UserRow;
  readonly #table = new Map<string, UserHistory>();

  constructor(deps: UserReplicaDeps, row: UserRow) {
    this.#deps = deps;
    this.#row = row;
    this.bytes = encodeUserTable(this.#table);
    this.digest = deps.system.hashes.sha256(this.bytes);
  }

  /** Resolves to true once the current table is on disk, or to false if it cannot be saved. */
  save(): Promise<boolean> {
    return this.#row.save(this.bytes);
  }

  /** `caller` is the session whose command caused the changes, if any. */
  merge(table: UserTable, caller?: Session): void {
    let hasChanged = false;
    for (const [name, theirs] of table) {
      const ours = this.#table.get(name) ?? [];
      const merged = mergeHistories(ours, theirs);
      if (merged === ours) continue;
      hasChanged = true;
      this.#table.set(name, merged);
      this.#apply(name, ours, merged, caller);
    }
    if (!hasChanged) return;
    this.bytes = encodeUserTable(this.#table);
    this.digest = this.#deps.system.hashes.sha256(this.bytes);
  }

  /** Records new changes, at most one per user. Throws a `RedisError` if the table is full. */
  update(updates: readonly UserUpdate[], caller: Session): void {
    const changed = new Map(updates.map((update) => [update.name, this.#historyAfter(update)]));
    const { length } = encodeUserTable(new Map([...this.#table, ...changed]));
    if (length > Math.max(maxTableBytes, this.bytes.length)) {
      throw new RedisError(
        `ERR ring-wide users are limited to ${maxTableBytes} bytes; no user was changed`,
      );
    }
    this.merge(changed, caller);
  }

  #historyAfter({ name, kind, rules }: UserUpdate): UserHistory {
    const { users, system } = this.#deps;
    const context = users.ruleContext;
    const history = this.#table.get(name) ?? [];
    const nowMs = system.clock.wallMs();
    const change: UserChange = {
      kind,
      atMs: Math.max(nowMs, (history.at(-1)?.atMs ?? 0) + 1),
      nonce: system.random.u48(),
      allChannels: context.allChannels,
      rules: rules.map((rule) => hashPasswordRule(rule, context.sha256)),
    };
    const configured = history.length === 0 ? users.find(name) : undefined;
    const before: UserHistory =
      configured === undefined
        ? compactHistory(history, nowMs, context)
        : [{ ...change, kind: 'adopt', rules: rulesOf(configured.rights, context) }];
    return mergeHistories(before, [change]);
  }

  #apply(name: string, before: UserHistory, after: UserHistory, caller: Session | undefined): void {
    const { users, clients } = this.#deps;
    // A deletion ends the user's connections even if the user has been created again since.
    const removed = after[0]?.kind === 'delete' && after[0] !== before[0] && users.remove(name);
    if (removed) disconnectUser(clients, removed, caller);
    const rights = replayHistory(after, users.ruleContext);
    if (rights === undefined) return;
    const rules = after.flatMap((change) => change.rules);
    disconnectForbiddenSubscribers(clients, users.set(name, rights, rules), caller);
  }
}
