/**
 * A transaction whose body is code: a collection command, an EXEC or a script. It may discover that
 * it needs more data, and is then run again.
 */

import { mapDefined } from '../../../base/arrays.ts';
import { assert } from '../../../base/assert.ts';
import { RedisError } from '../../../base/errors.ts';
import type { MaybePromise } from '../../../base/maybe-promise.ts';
import type { VisibleValue } from '../../../model/strings/update.ts';
import type { KeyLocator, RecordKey } from '../../../storage/records/record-key.ts';
import { distinctKeys } from '../../../storage/records/record-key.ts';
import type { PointLookupMode } from '../../../storage/replica/point-lookup.ts';
import type { StagedRecord } from '../../../storage/replica/staged-record.ts';
import { StepCache } from '../../transactions/step-cache.ts';
import type {
  PopRecipient,
  TransactionOptions,
  UnackedPop,
} from '../../transactions/transaction.ts';
import type { TransactionAttempt } from '../../transactions/transaction-attempt.ts';
import type { RequestOrigin } from './write-request.ts';
import { WriteRequest } from './write-request.ts';

/** Maximum number of keys in one transaction. */
const maxKeys = 1_000_000;

export class TransactionRequest<T = unknown> extends WriteRequest<T> {
  readonly options: TransactionOptions<T>;
  readonly #steps: StepCache;
  readonly #body: (txn: TransactionAttempt) => T;

  constructor(
    locator: KeyLocator,
    options: TransactionOptions<T>,
    body: (txn: TransactionAttempt) => T,
    steps: StepCache = new StepCache(),
  ) {
    super(
      originOf(options),
      options.traits?.overwrites === true ? 'overwrite' : 'modify',
      distinctKeys(mapDefined(options.keys, ({ db, key }) => locator.locate(db, key))),
    );
    this.options = options;
    this.#body = body;
    this.#steps = steps;
    this.identity = options.traits?.identity;
    this.skipsLease = options.traits?.skipsLease === true;
    if (!this.isExtensible) this.deadlineMs = options.deadlineMs ?? 0;
  }

  get r(): number | undefined {
    return this.options.r;
  }

  get w(): number | undefined {
    return this.options.w;
  }

  get isReadOnly(): boolean {
    return this.options.isReadOnly === true;
  }

  /** See `RerouteTicket`. */
  get alwaysLeases(): boolean {
    return true;
  }

  get isForwardable(): boolean {
    return this.options.remote !== undefined;
  }

  get declaresAllKeys(): boolean {
    return this.options.traits?.declaresAllKeys === true;
  }

  get editsString(): boolean {
    return this.options.traits?.editsString === true;
  }

  get valueBytes(): number {
    return 0;
  }

  override get isExtensible(): boolean {
    return !this.editsString && this.access === 'modify';
  }

  override get otherwise(): (() => MaybePromise<T>) | undefined {
    return this.options.otherwise;
  }

  override get executor(): string | undefined {
    return this.options.executor;
  }

  override get recipient(): PopRecipient | undefined {
    const { recipient } = this.options;
    return recipient?.isReplaying === true ? undefined : recipient;
  }

  override get maySpanGroups(): boolean {
    return this.access === 'modify' && this.origin !== 'internal' && !this.skipsLease;
  }

  override get steps(): StepCache {
    return this.#steps;
  }

  override get looksUp(): PointLookupMode | undefined {
    return this.options.looksUp;
  }

  override get keyByKey(): (() => MaybePromise<T>) | undefined {
    return this.options.keyByKey;
  }

  mayReplaceCollection(staged: StagedRecord): boolean {
    return this.access === 'overwrite' && staged.holdsCollection();
  }

  ignoresValue(recordKey: RecordKey): boolean {
    return this.access === 'overwrite' || this.options.ignoresValue?.(recordKey) === true;
  }

  plainValueAt(index: number): VisibleValue | undefined {
    const { keys, plainSets } = this.options;
    // Duplicates are removed from `recordKeys`, so its indexes would select the wrong values.
    if (plainSets === undefined || keys.length !== this.recordKeys.length) return undefined;
    return { bytes: plainSets.valueAt(index), expireAtMs: 0 };
  }

  plainResult(): T | undefined {
    return this.options.plainSets?.result;
  }

  execute(txn: TransactionAttempt): T {
    return this.#body(txn);
  }

  /** The body's buffers are the caller's concern; see `TransactionManager.run`. */
  retainBuffers(): void {}

  encodeResult(value: T, pop: UnackedPop | undefined): Buffer | undefined {
    return this.options.encodeResult?.(value, pop);
  }

  decodeResult(bytes: Buffer): T {
    const { remote } = this.options;
    assert(remote !== undefined, 'a forwarded transaction must have a remote form');
    return remote.decode(bytes, this.sinceMs);
  }

  prepareRerun(attempt: TransactionAttempt, mayLoad: (recordKey: RecordKey) => boolean): void {
    const { missing, stagedRecords } = attempt.view;
    if (missing.length > 0) this.steps.recordMiss(attempt.lastValidStep, attempt.lastValidCommand);
    else this.remoteLogs?.requireProgress();
    // Loading may evict keys that were cached, so from the second rerun on, load those as well.
    const cached = this.reruns > 0 ? stagedRecords.map(({ recordKey }) => recordKey) : [];
    this.reruns += 1;
    // Only the first missing key is certainly needed. The others were found speculatively.
    const added = [...missing, ...cached].filter((key) => key === missing[0] || mayLoad(key));
    if (added.length > 0) this.recordKeys = distinctKeys([...this.recordKeys, ...added]);
    if (this.recordKeys.length > maxKeys)
      throw new RedisError(`ERR a transaction or script may use at most ${maxKeys} keys`);
  }
}

function originOf({ recipient }: Pick<TransactionOptions, 'recipient'>): RequestOrigin {
  if (recipient === undefined) return 'internal';
  return recipient.isRemote === true ? 'peer' : 'client';
}
