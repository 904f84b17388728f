/**
 * Reads and writes of whole keys as operations that another node can execute (remote-logs.ts).
 * Multi-key commands such as MSET and BITOP reach remote keys through these.
 */

import { ByteReader } from '../../base/byte-reader.ts';
import { ByteWriter } from '../../base/byte-writer.ts';
import type { PlainValue } from '../../base/plain-value.ts';
import { addVersionVector, readVersionVector } from '../../model/causal/message-codec.ts';
import type { Record } from '../../model/causal/record.ts';
import { decodeRecord, encodeRecord } from '../../model/causal/record-codec.ts';
import type { VersionVector } from '../../model/causal/version-vector.ts';
import type { Update, VisibleValue } from '../../model/strings/update.ts';
import { decodeUpdate, updateBytes, writeUpdate } from '../../model/strings/update-codec.ts';
import type { PutRequest, UpdateResult, WriteOptions } from '../operations/coordinator.ts';
import { isBlindSet } from '../operations/update-core.ts';
import type { DatabaseKey, RemoteOperation } from './transaction.ts';

/** The part of a transaction's view on which the operations run. */
export interface RecordAccess {
  read(db: number, key: Buffer): VisibleValue | undefined;
  readRecord(db: number, key: Buffer): Record;
  update(db: number, key: Buffer, update: Update, options?: WriteOptions): UpdateResult;
  put(db: number, key: Buffer, request: PutRequest): VersionVector;
}

type PlainVisible = readonly [bytes: Buffer, expireAtMs: number, kind: number | null] | null;
type UpdateArguments = readonly [update: Buffer, context: Buffer | null, detectsCreation: boolean];
type PlainUpdateResult = readonly [boolean, PlainVisible, PlainVisible, Buffer, boolean];
type PutArguments = readonly [context: Buffer, expireAtMs: number, value: Buffer | null];
type Execute = (view: RecordAccess, key: DatabaseKey, args: readonly PlainValue[]) => PlainValue;

/** The executing side, by operation name. */
export const recordOperations: ReadonlyMap<string, Execute> = new Map<string, Execute>([
  ['read', (view, { db, key }) => fromVisible(view.read(db, key))],
  ['record', (view, { db, key }) => encodeRecord(view.readRecord(db, key))],
  [
    'update',
    (view, { db, key }, args): PlainUpdateResult => {
      const [bytes, seen, detectsCreation] = args as UpdateArguments;
      const update = decodeUpdate(bytes);
      const context = seen === null ? undefined : toVector(seen);
      const result = view.update(db, key, update, { context, detectsCreation });
      const after = isBlindSet(update) ? null : fromVisible(result.after);
      const isCreation = result.isCreation === true;
      return [result.applied, fromVisible(result.before), after, fromVector(result.vv), isCreation];
    },
  ],
  [
    'put',
    (view, { db, key }, args) => {
      const [context, expireAtMs, value] = args as PutArguments;
      const request = { context: toVector(context), expireAtMs, value: value ?? undefined };
      return fromVector(view.put(db, key, request));
    },
  ],
]);

/** The calling side. `run` executes an operation on the key's coordinator. */
export class RemoteRecords implements RecordAccess {
  readonly #local: RecordAccess;
  readonly #run: (key: DatabaseKey, operation: RemoteOperation) => PlainValue;

  constructor(
    local: RecordAccess,
    run: (key: DatabaseKey, operation: RemoteOperation) => PlainValue,
  ) {
    this.#local = local;
    this.#run = run;
  }

  read(db: number, key: Buffer): VisibleValue | undefined {
    return toVisible(this.#call('read', { db, key }) as PlainVisible);
  }

  readRecord(db: number, key: Buffer): Record {
    return decodeRecord(this.#call('record', { db, key }) as Buffer);
  }

  update(db: number, key: Buffer, update: Update, options?: WriteOptions): UpdateResult {
    const bytes = Buffer.allocUnsafe(updateBytes(update));
    writeUpdate(bytes, 0, update);
    const context = options?.context === undefined ? null : fromVector(options.context);
    const args: UpdateArguments = [bytes, context, options?.detectsCreation === true];
    const result = this.#call('update', { db, key }, args) as PlainUpdateResult;
    const [applied, before, after, vv, isCreation] = result;
    return {
      applied,
      before: toVisible(before),
      after: toVisible(after),
      vv: toVector(vv),
      ...(isCreation && { isCreation }),
    };
  }

  put(db: number, key: Buffer, { context, expireAtMs, value }: PutRequest): VersionVector {
    const args: PutArguments = [fromVector(context), expireAtMs, value ?? null];
    return toVector(this.#call('put', { db, key }, args) as Buffer);
  }

  #call(name: string, key: DatabaseKey, args: readonly PlainValue[] = []): PlainValue {
    const guess = (): PlainValue => recordOperations.get(name)?.(this.#local, key, args) ?? null;
    return this.#run(key, { name, kind: name, args, guess });
  }
}

function fromVisible(value: VisibleValue | undefined): PlainVisible {
  return value === undefined
    ? null
    : [value.bytes, value.expireAtMs, typeof value.kind === 'number' ? value.kind : null];
}

function toVisible(value: PlainVisible): VisibleValue | undefined {
  if (value === null) return undefined;
  const [bytes, expireAtMs, kind] = value;
  return kind === null ? { bytes, expireAtMs } : { bytes, expireAtMs, kind };
}

function fromVector(vv: VersionVector): Buffer {
  const writer = new ByteWriter(32);
  addVersionVector(writer, vv);
  return writer.finish();
}

function toVector(bytes: Buffer): VersionVector {
  return readVersionVector(new ByteReader('a version vector', bytes));
}
