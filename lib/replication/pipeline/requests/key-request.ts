/**
 * A transaction that consists of one write to one key, such as SET, INCR, EXPIRE or DYN.PUT. The
 * write is plain data, so the pipeline can tell what it needs without running it.
 */

import { emptyBytes } from '../../../base/bytes.ts';
import type { Record, Sibling } from '../../../model/causal/record.ts';
import { coversDot } from '../../../model/causal/version-vector.ts';
import { holdsCollection } from '../../../model/causal/visibility.ts';
import type { VisibleValue } from '../../../model/strings/update.ts';
import { noExpireCondition, type Update } from '../../../model/strings/update.ts';
import type { RecordKey } from '../../../storage/records/record-key.ts';
import { distinctKeys } from '../../../storage/records/record-key.ts';
import type { StagedRow } from '../../../storage/replica/record-store.ts';
import type { StagedRecord } from '../../../storage/replica/staged-record.ts';
import { copyPutRequest, copyUpdate } from '../../operations/borrowed.ts';
import type { UpdateResult } from '../../operations/coordinator.ts';
import type { BlindSet } from '../../operations/update-core.ts';
import { BlindSetResult, executeSecondRound, isBlindSet } from '../../operations/update-core.ts';
import type { TransactionAttempt } from '../../transactions/transaction-attempt.ts';
import type { ForwardedKeyWrite } from './forward-messages.ts';
import { decodeUpdateResult, encodeUpdateResult } from './forward-messages.ts';
import type { Access, RequestOrigin } from './write-request.ts';
import { WriteRequest } from './write-request.ts';

/** Repeats a plain write over siblings that it had not seen (rule: sequential write order). */
export interface SecondRound {
  readonly op: 'second-round';
  readonly first: Sibling;
  /** The records that the other owners returned. */
  readonly unseen: readonly Record[];
  /** The possible clock skew, in timestamp units. */
  readonly maxSkew: number;
}

export type KeyWrite = ForwardedKeyWrite | SecondRound;

/** NX and XX exclude each other, so this only reads the key. Clients cannot combine them. */
export const emptyUpdate: Update = {
  kind: 'expire',
  expireAtMs: 1,
  condition: { ...noExpireCondition, nx: true, xx: true },
};

const emptyValue = { kind: 'set', bytes: emptyBytes, expireAtMs: 0 } as const;

export class KeyRequest extends WriteRequest<UpdateResult> {
  readonly recordKey: RecordKey;
  write: KeyWrite;
  readonly r: number | undefined;
  readonly w: number | undefined;

  /** The buffers of a routed request are borrowed. */
  constructor(
    origin: RequestOrigin,
    recordKey: RecordKey,
    write: KeyWrite,
    w?: number,
    r?: number,
  ) {
    super(origin, accessOf(write), [recordKey]);
    this.recordKey = recordKey;
    this.write = write;
    this.r = r;
    this.w = w;
  }

  get isReadOnly(): boolean {
    const { write } = this;
    if (write.op !== 'update' || write.update.kind !== 'expire') return false;
    return write.update.condition.nx && write.update.condition.xx;
  }

  get isForwardable(): boolean {
    return true;
  }

  get declaresAllKeys(): boolean {
    return true;
  }

  get editsString(): boolean {
    const { write } = this;
    return write.op === 'update' && write.update.kind !== 'set' && write.update.kind !== 'delete';
  }

  get valueBytes(): number {
    const { write } = this;
    if (write.op === 'update') return 'bytes' in write.update ? write.update.bytes.length : 0;
    return write.op === 'put' ? (write.request.value?.length ?? 0) : write.first.bytes.length;
  }

  plainValueAt(): VisibleValue | undefined {
    const { write } = this;
    if (this.access !== 'overwrite' || write.op !== 'update') return undefined;
    return write.options?.detectsCreation === true ? undefined : (write.update as BlindSet);
  }

  plainResult(rows: readonly StagedRow[]): UpdateResult {
    return new BlindSetResult(rows[0]?.row ?? emptyBytes);
  }

  get isDelete(): boolean {
    return this.write.op === 'update' && this.write.update.kind === 'delete';
  }

  /** This replica may also have missed the collection. Its elements survive unless they are read first. */
  mayReplaceCollection(staged: StagedRecord): boolean {
    const { write } = this;
    if (staged.holdsCollection()) return true;
    if (write.op === 'second-round') return write.unseen.some(holdsCollection);
    const context = write.op === 'put' ? write.request.context : write.options?.context;
    return context !== undefined && !context.every((dot) => coversDot(staged.vv, dot));
  }

  ignoresValue(): boolean {
    return this.access !== 'modify';
  }

  execute({ view }: TransactionAttempt): UpdateResult {
    const { write } = this;
    const staged = view.openRecord(this.recordKey);
    if (write.op === 'put') return view.putRecord(staged, write.request);
    if (write.op === 'second-round')
      return view.apply(
        staged,
        executeSecondRound(staged, write.first, write.unseen, write.maxSkew),
      );
    // A corrupt record reads as absent, so DEL would find nothing to supersede.
    if (staged.isCorrupt && this.access === 'modify') view.updateRecord(staged, emptyValue);
    return view.updateRecord(staged, write.update, write.options);
  }

  /** Deleting a collection may need the records of its counters. */
  prepareRerun({ view }: TransactionAttempt): void {
    this.recordKeys = distinctKeys([...this.recordKeys, ...view.missing]);
  }

  retainBuffers(): void {
    const { write } = this;
    if (!this.isRouted || write.op === 'second-round') return;
    this.write =
      write.op === 'put'
        ? { op: 'put', request: copyPutRequest(write.request) }
        : { op: 'update', update: copyUpdate(write.update), options: write.options };
  }

  encodeResult(value: UpdateResult): Buffer | undefined {
    return this.write.op === 'second-round' ? undefined : encodeUpdateResult(this.write, value);
  }

  decodeResult(bytes: Buffer): UpdateResult {
    return decodeUpdateResult(bytes);
  }
}

export function isPlainSet(request: WriteRequest): request is KeyRequest {
  return request.access === 'overwrite' && request instanceof KeyRequest;
}

function accessOf(write: KeyWrite): Access {
  if (write.op !== 'update' || write.options?.context !== undefined) return 'context';
  return isBlindSet(write.update) ? 'overwrite' : 'modify';
}
