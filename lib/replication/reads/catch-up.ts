/**
 * Warms up a node before it resumes coordinating (`leadership.ts`). The node loads its large
 * collections, which takes seconds, and fetches the changes that it missed from the other owners.
 * They coordinate all keys in the meantime.
 */
import { type MaybePromise, noop } from '../../base/maybe-promise.ts';
import type { System } from '../../base/runtime/interfaces.ts';
import type { Store } from '../../storage/engine/store.ts';
import type { RecordKey } from '../../storage/records/record-key.ts';
import type { Replica } from '../../storage/replica/replica.ts';
import type { OperationSettings } from '../quorum/deps.ts';
import type { ElementReads } from './element-reads.ts';

interface CatchUpDeps {
  readonly replica: Replica;
  readonly settings: () => OperationSettings;
  readonly store: Store;
  readonly system: System;
}

/**
 * Time limit for catching up. With very many keys, finding the large collections takes longer, and
 * the node relieves the other owners without finishing.
 */
const maxCatchUpMs = 30_000;

export class CollectionCatchUp {
  readonly #deps: CatchUpDeps;
  readonly #elements: Pick<ElementReads, 'confirm'>;
  readonly #deadlineMs: number;
  #hasFoundAll = false;
  #isDone = false;

  constructor(deps: CatchUpDeps, elements: Pick<ElementReads, 'confirm'>) {
    this.#deps = deps;
    this.#elements = elements;
    this.#deadlineMs = deps.system.clock.monotonicMs() + maxCatchUpMs;
    const onScanned = (): void => {
      this.#hasFoundAll = true;
    };
    deps.store.verified.listen(onScanned, onScanned);
    deps.replica.preloader.onLoaded = (meta) => this.#compare(meta);
  }

  get isDone(): boolean {
    const { replica, system } = this.#deps;
    const { preloader } = replica;
    if (this.#isDone) return true;
    const isLoaded = this.#hasFoundAll && !preloader.isLoading;
    this.#isDone = isLoaded || system.clock.monotonicMs() >= this.#deadlineMs;
    if (this.#isDone) preloader.onLoaded = noop;
    return this.#isDone;
  }

  #compare(meta: RecordKey): MaybePromise<unknown> {
    return this.#elements.confirm(meta, this.#deps.settings().quorum(meta.db).r);
  }
}
