/**
 * Forwards requests to a member of release 52c81810, one message each.
 *
 * Invariant: a key write counts as in flight on this node while that member may execute it. The
 * member takes no lease for it, so only this count makes the key's next coordinator wait.
 */

import { CodecError } from '../../base/byte-reader.ts';
import { ByteWriter } from '../../base/byte-writer.ts';
import { emptyBytes } from '../../base/bytes.ts';
import { peerErrorTexts } from '../../base/error-codes.ts';
import { NotCoordinator } from '../../base/errors.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import { andThen, awaitAll, Deferred } from '../../base/maybe-promise.ts';
import type { InFlight } from '../../cluster/leadership/in-flight.ts';
import type { PartListener } from '../../cluster/transport/transport.ts';
import { PeerError, refusalText } from '../../cluster/transport/transport.ts';
import type { Record } from '../../model/causal/record.ts';
import { emptyRecord } from '../../model/causal/record.ts';
import { coversDot } from '../../model/causal/version-vector.ts';
import { holdsCollection, visibleSibling } from '../../model/causal/visibility.ts';
import type { RecordKey } from '../../storage/records/record-key.ts';
import type { UpdateResult } from '../coordinator/common/coordinator.ts';
import type { LeadershipView, PeerCallDeps } from '../coordinator/common/deps.ts';
import { isStaleLayoutError } from '../coordinator/common/message-header.ts';
import { callMember } from '../coordinator/common/outbox.ts';
import type {
  ForwardedKeyRequest,
  ForwardedKeyWrite,
  ForwardedRequest,
} from '../pipeline/forward-messages.ts';
import {
  decodeForwardedRequests,
  encodeUpdateResult,
  writeForwardedResult,
} from '../pipeline/forward-messages.ts';
import { requestTimeoutError } from '../pipeline/write-request.ts';
import { decodeLegacyResult, encodeLegacyForward, legacyKinds } from './legacy-messages.ts';

export interface LegacyForwarderDeps extends PeerCallDeps {
  readonly inFlight: InFlight;
  readonly leadership: LeadershipView;
}

/** Reads a key from a quorum. */
export type ReadRecord = (recordKey: RecordKey) => MaybePromise<Record | undefined>;

type SendWrite = (write: ForwardedKeyWrite) => Deferred<UpdateResult>;
type KeyUpdate = Extract<ForwardedKeyWrite, { op: 'update' }>;

const resultHeaderBytes = 16;

export class LegacyForwarder {
  readonly #deps: LegacyForwarderDeps;
  readonly #read: ReadRecord;
  /** The last write to each key that is waiting for a read. Later writes must not overtake it. */
  readonly #delayed = new Map<string, Deferred<UpdateResult>>();

  constructor(deps: LegacyForwarderDeps, read: ReadRecord) {
    this.#deps = deps;
    this.#read = read;
  }

  /** Delivers each result as a partial reply. Rejects at the end if any request got no answer. */
  forward(member: number, body: Buffer, onPart: PartListener): Deferred<Buffer> {
    let failure: PeerError | undefined;
    const deliver = (index: number, isError: boolean, bytes: Buffer): void => {
      const writer = new ByteWriter(resultHeaderBytes + bytes.length);
      writeForwardedResult(writer, { index, isError, bytes });
      onPart(writer.finish());
    };
    const onError = (index: number, error: unknown): void => {
      const text = definiteErrorText(error);
      if (text !== undefined) deliver(index, true, Buffer.from(text));
      else if (failure?.wasSent !== true)
        failure = error instanceof PeerError ? error : new PeerError('lost');
    };
    return awaitAll([...decodeForwardedRequests(body).entries()], ([index, request]) => {
      const result = new Deferred<Buffer>();
      result.resolveWith(() => this.#forwardOne(member, request));
      return result.then(
        (bytes) => deliver(index, false, bytes),
        (error) => onError(index, error),
      );
    }).then(() => {
      if (failure !== undefined) throw failure;
      return emptyBytes;
    });
  }

  #forwardOne(member: number, request: ForwardedRequest): Deferred<Buffer> {
    if ('write' in request) {
      const result = this.#forwardKeyWrite(member, request);
      return result.then((value) => encodeUpdateResult(request.write, value));
    }
    const message = { kind: legacyKinds.forwardCommands, body: request.commands };
    return callMember(this.#deps, member, message, request.timeoutMs);
  }

  #forwardKeyWrite(member: number, request: ForwardedKeyRequest): Deferred<UpdateResult> {
    const { recordKey, write } = request;
    const sinceMs = this.#deps.system.clock.monotonicMs();
    const send: SendWrite = (sent) => this.#send(member, request, sent, sinceMs);
    const earlier = this.#delayed.get(recordKey.id);
    if (earlier === undefined && !needsRead(write)) return send(write);
    const start = (): MaybePromise<UpdateResult> =>
      write.op === 'update' && needsRead(write)
        ? andThen(this.#read(recordKey), (record) => this.#sendAfterRead(write, send, record))
        : send(write);
    const result = new Deferred<UpdateResult>();
    const end = (): void => {
      if (this.#delayed.get(recordKey.id) === result) this.#delayed.delete(recordKey.id);
    };
    this.#delayed.set(recordKey.id, result);
    result.listen(end, end);
    // A native promise keeps a long chain of refusals off the stack.
    void Promise.allSettled([earlier]).then(() => result.resolveWith(start));
    return result;
  }

  /** Derives from `record` what the member cannot work out while it executes the write. */
  #sendAfterRead(
    write: KeyUpdate,
    send: SendWrite,
    record: Record = emptyRecord,
  ): Deferred<UpdateResult> {
    const nowMs = this.#deps.system.clock.wallMs();
    const context = write.options?.context;
    if (context === undefined || write.update.kind !== 'delete') {
      const isCreation = visibleSibling(record, nowMs) === undefined;
      return send(write).then((result) => ({ ...result, isCreation }));
    }
    // Contexts do not cover elements, so a collection gets an ordinary delete.
    if (holdsCollection(record)) return send({ ...write, options: undefined });
    const siblings = record.siblings.filter(({ dot }) => coversDot(context, dot));
    const before = visibleSibling({ vv: context, siblings }, nowMs);
    const removal = send({ op: 'put', request: { context, expireAtMs: 0, value: undefined } });
    return removal.then((result) => ({ ...result, before }));
  }

  #send(
    member: number,
    request: ForwardedKeyRequest,
    write: ForwardedKeyWrite,
    sinceMs: number,
  ): Deferred<UpdateResult> {
    const { inFlight, leadership, ring, system } = this.#deps;
    const { slot } = request.recordKey;
    // A handover that began after the write was routed does not wait for it.
    const hasMoved = !request.skipsLease && ring.coordinatorOf(slot) !== member;
    if (hasMoved || leadership.stalledSince(sinceMs) || leadership.isChanging)
      throw new NotCoordinator();
    const timeoutMs = Math.floor(sinceMs + request.timeoutMs - system.clock.monotonicMs());
    if (timeoutMs <= 0) throw requestTimeoutError();
    const body = encodeLegacyForward({ ...request, write, timeoutMs });
    const reply = callMember(this.#deps, member, { kind: legacyKinds.forward, body }, timeoutMs);
    const cohort = inFlight.begin();
    cohort.countForward(member, slot, 1);
    const end = (): void => {
      cohort.countForward(member, slot, -1);
      cohort.end();
    };
    reply.listen(end, end);
    return reply.then((bytes) => decodeLegacyResult(write, bytes));
  }
}

/** The member neither reports whether it created a key nor limits a delete to a context. */
function needsRead(write: ForwardedKeyWrite): boolean {
  if (write.op === 'put') return false;
  const { options, update } = write;
  if (update.kind === 'delete') return options?.context !== undefined;
  return options?.detectsCreation === true;
}

/** Returns undefined if no readable answer arrived. */
function definiteErrorText(error: unknown): string | undefined {
  // The router fetches the layout of a member that does not coordinate, and then retries.
  if (isStaleLayoutError(error)) return peerErrorTexts.notCoordinator;
  if (error instanceof PeerError) return error.code === 'refused' ? error.message : undefined;
  return error instanceof CodecError ? undefined : refusalText(error);
}
