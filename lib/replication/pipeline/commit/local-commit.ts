/** The commit stage on a single node, where the local replica is the quorum. */

import { RedisError } from '../../../base/errors.ts';
import { Deferred } from '../../../base/maybe-promise.ts';
import { notifyWhenSettled } from '../../../storage/replica/record-store.ts';
import type { Replica } from '../../../storage/replica/replica.ts';
import type { UnackedPops } from '../../pops/unacked-pops.ts';
import type { UnackedPop } from '../../transactions/transaction.ts';
import type { Execution } from '../execute/execution.ts';

export interface LocalCommitDeps {
  readonly replica: Replica;
  readonly unackedPops: Pick<UnackedPops, 'trackLocal' | 'trackCoordinated'>;
  isSingleNode(): boolean;
}

const ringGrew =
  'CLUSTERDOWN a node joined the ring while the write was waiting; retry the command';

export class LocalCommit {
  readonly #deps: LocalCommitDeps;

  constructor(deps: LocalCommitDeps) {
    this.#deps = deps;
  }

  commit(executed: Execution): void {
    const { flushes, popped, rows, store } = executed;
    if (rows.length + flushes.size === 0)
      notifyWhenSettled(store.committed(executed.read), executed);
    else if (!this.#deps.isSingleNode()) throw new RedisError(ringGrew);
    else if (flushes.size > 0) this.#commitWithFlushes(executed);
    else {
      if (popped.length > 0) executed.pop = this.#trackPop(executed);
      store.write(rows, executed);
    }
  }

  #commitWithFlushes(executed: Execution): void {
    const { replica } = this.#deps;
    const { rows, store } = executed;
    const written = new Deferred<void>();
    const flushed = replica.rows.atomically(() => {
      const all = executed.flushGroups().map(({ dbs, timestamp }) => replica.flush(dbs, timestamp));
      store.write(rows, written);
      return all;
    });
    notifyWhenSettled(Promise.all([...flushed, written]), executed);
  }

  /** The client may be remote: the last other member keeps its clients for a while after leaving. */
  #trackPop({ popped, request }: Execution): UnackedPop | undefined {
    const { unackedPops } = this.#deps;
    return request.recipient?.defersDelivery === true
      ? unackedPops.trackCoordinated(popped).sent
      : unackedPops.trackLocal(popped);
  }
}
