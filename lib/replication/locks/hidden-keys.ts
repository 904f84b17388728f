/** Hides the keys of another node's cross-group commit from plain reads (cross-group-commit.ts). */

import { Deferred } from '../../base/maybe-promise.ts';
import type { System } from '../../base/runtime/interfaces.ts';
import type { PeerId, Transport } from '../../cluster/transport/transport.ts';
import type { RecordKey } from '../../storage/records/record-key.ts';
import { TimeoutQueue } from '../messaging/timeout-queue.ts';
import type { UnreplicatedTransactions } from '../quorum/unreplicated-transactions.ts';

/** If the committing node fails, its keys must become readable well within a request timeout. */
const maxHiddenMs = 1000;

export interface HiddenKeysDeps {
  readonly system: System;
  readonly transport: Pick<Transport, 'busy'>;
  readonly unreplicated: Pick<UnreplicatedTransactions, 'track'>;
}

export class HiddenKeys {
  readonly #deps: HiddenKeysDeps;
  readonly #timeouts: TimeoutQueue;
  readonly #commits = new Map<string, Deferred<void>>();

  constructor(deps: HiddenKeysDeps) {
    this.#deps = deps;
    this.#timeouts = new TimeoutQueue(deps.system, () => maxHiddenMs, deps.transport.busy);
  }

  hide(from: PeerId, commitId: number, keys: readonly RecordKey[]): void {
    const name = `${from}:${commitId}`;
    if (this.#commits.has(name)) return;
    const shown = new Deferred<void>();
    const timeout = this.#timeouts.add({ onTimeout: () => shown.resolve() });
    const end = (): void => {
      timeout.cancel();
      this.#commits.delete(name);
    };
    shown.listen(end, end);
    this.#commits.set(name, shown);
    this.#deps.unreplicated.track(
      keys.map(({ id }) => id),
      shown,
    );
  }

  show(from: PeerId, commitId: number): void {
    this.#commits.get(`${from}:${commitId}`)?.resolve();
  }
}
