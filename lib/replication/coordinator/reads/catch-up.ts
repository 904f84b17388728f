/**
 * Warms up a node before it resumes coordinating (`succession.ts`). The node loads its large
 * collections, which takes seconds, and fetches the changes that it missed from the other owners.
 * They coordinate all keys in the meantime.
 */
import { type MaybePromise, noop } from '../../../base/later.ts';
import type { System } from '../../../base/runtime/ports.ts';
import type { Store } from '../../../storage/engine/store.ts';
import type { RecordKey } from '../../../storage/records/place.ts';
import type { Replica } from '../../../storage/replica/replica.ts';
import type { OperationSettings } from '../common/parts.ts';
import type { ElementReads } from './element-reads.ts';

interface CatchUpParts {
  readonly replica: Replica;
  readonly settings: () => OperationSettings;
  readonly store: Store;
  readonly system: System;
}

/**
 * Time limit for catching up. With very many keys, finding the large collections takes longer, and
 * the node relieves the other owners without finishing.
 */
const catchUpMsMax = 30_000;

export class CatchUp {
  readonly #parts: CatchUpParts;
  readonly #elements: Pick<ElementReads, 'confirm'>;
  readonly #endAtMs: number;
  #hasFoundAll = false;
  #isOver = false;

  constructor(parts: CatchUpParts, elements: Pick<ElementReads, 'confirm'>) {
    this.#parts = parts;
    this.#elements = elements;
    this.#endAtMs = parts.system.clock.monotonicMs() + catchUpMsMax;
    const found = (): void => {
      this.#hasFoundAll = true;
    };
    parts.store.verified.listen(found, found);
    parts.replica.preloader.onLoaded = (head) => this.#compare(head);
  }

  get isOver(): boolean {
    const { replica, system } = this.#parts;
    const { preloader } = replica;
    if (this.#isOver) return true;
    const isThrough = this.#hasFoundAll && !preloader.isLoading;
    this.#isOver = isThrough || system.clock.monotonicMs() >= this.#endAtMs;
    if (this.#isOver) preloader.onLoaded = noop;
    return this.#isOver;
  }

  #compare(head: RecordKey): MaybePromise<unknown> {
    return this.#elements.confirm(head, this.#parts.settings().quorum(head.db).r);
  }
}
