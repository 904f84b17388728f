/**
 * Forwards requests to the nodes that execute them. All requests for a member in one tick share a
 * message. Each result is delivered as soon as it is ready, so a slow request delays no other.
 */

import { assert } from '../../../base/assert.ts';
import { ByteReader, CodecError } from '../../../base/byte-reader.ts';
import { ByteWriter } from '../../../base/byte-writer.ts';
import { pooledCopy } from '../../../base/bytes.ts';
import { RedisError } from '../../../base/errors.ts';
import { Deferred, noop } from '../../../base/maybe-promise.ts';
import type { InFlight } from '../../../cluster/leadership/in-flight.ts';
import { peerKinds } from '../../../cluster/transport/peer-messages.ts';
import { PeerError } from '../../../cluster/transport/transport.ts';
import type { Replica } from '../../../storage/replica/replica.ts';
import { transferMs } from '../../messaging/deadlines.ts';
import type { OutboxMessage } from '../../messaging/outbox.ts';
import { callMember, Outbox } from '../../messaging/outbox.ts';
import type { OperationCounts } from '../../operations/operation-counts.ts';
import {
  defaultPolicy,
  isStrict,
  type QuorumPolicy,
  quorumPolicy,
} from '../../operations/quorum-policy.ts';
import type { Failover } from '../../ordered/failover.ts';
import type { PeerCallDeps } from '../../quorum/deps.ts';
import { NoResponseError } from '../../quorum/quorum-errors.ts';
import type {
  ForwardedCommands,
  ForwardedIdentity,
  ForwardedResult,
} from '../requests/forward-messages.ts';
import {
  readForwardedResult,
  writeForwardedCommands,
  writeForwardedKeyRequest,
} from '../requests/forward-messages.ts';
import { KeyRequest } from '../requests/key-request.ts';
import { TransactionRequest } from '../requests/transaction-request.ts';
import { isResultError, type RequestWait, type WriteRequest } from '../requests/write-request.ts';

export interface ForwarderDeps extends PeerCallDeps {
  readonly counts: OperationCounts;
  readonly failover: Pick<Failover, 'watch'>;
  /** The forwarded messages in flight, for which a node waits before it exits. */
  readonly forwardedTransactions: InFlight;
  readonly replica: Replica;
}

/** Forwarded commands get this many request timeouts, because their executor extends its own. */
const commandTimeouts = 4;

/** The part of a request that receives its result. */
type ResultReceiver = Pick<
  WriteRequest,
  'isPending' | 'isReadOnly' | 'slots' | 'decodeResult' | 'succeed' | 'fail'
>;

export class Forwarder {
  readonly #deps: ForwarderDeps;
  readonly #outbox: Outbox<ForwardMessage>;
  /** Messages that are abandoned when their receiver falls silent. */
  readonly #watchedOutbox: Outbox<ForwardMessage>;

  constructor(deps: ForwarderDeps) {
    this.#deps = deps;
    this.#outbox = new Outbox(deps.transport, (member) => new ForwardMessage(deps, member, false));
    this.#watchedOutbox = new Outbox(
      deps.transport,
      (member) => new ForwardMessage(deps, member, true),
    );
  }

  /** If `isWatched`, the request fails as soon as the member falls silent. */
  forward(member: number, request: WriteRequest, isWatched: boolean): void {
    this.#deps.counts.forwards += 1;
    if (request instanceof KeyRequest) this.#forwardKeyWrite(member, request, isWatched);
    else if (request instanceof TransactionRequest)
      this.#forwardTransaction(member, request, isWatched);
  }

  /** Runs commands on a particular member, as CLIENT KILL does, and returns their encoded reply. */
  runOn(member: number, commands: Buffer): Deferred<Buffer> {
    const result = new Deferred<Buffer>();
    this.#addCommands(
      member,
      { commands, timeoutMs: this.#commandTimeoutMs(), policy: defaultPolicy, traits: undefined },
      {
        isPending: true,
        isReadOnly: false,
        slots: [],
        decodeResult: (bytes) => result.resolve(bytes),
        succeed: noop,
        fail: (error) => result.reject(error),
      },
    );
    return result;
  }

  #forwardKeyWrite(member: number, request: KeyRequest, isWatched: boolean): void {
    const { replica, ring, settings } = this.#deps;
    const { recordKey, write, skipsLease } = request;
    assert(write.op !== 'second-round', 'a second round must run on the node that ran the first');
    const { r, configuredW } = settings().quorum(recordKey.db);
    const message = this.#messageFor(member, request.valueBytes, isWatched);
    const timeoutMs = Math.max(0, Math.floor(request.deadlineMs - message.createdAtMs));
    writeForwardedKeyRequest(message.body, {
      recordKey,
      layout: ring.oldest,
      flushTimestamp: replica.flushed.of(recordKey.db),
      write,
      timeoutMs,
      policy: this.#policyOf(request, member),
      identity: this.#identityOf(request, member),
      w: request.w ?? configuredW,
      r,
      skipsLease,
    });
    message.add(request, timeoutMs);
    message.hasPlainSet ||= isWatched && request.access === 'overwrite';
    request.waitsFor = message;
  }

  #forwardTransaction(member: number, request: TransactionRequest, isWatched: boolean): void {
    const { options, skipsLease } = request;
    const { remote } = options;
    const traits = skipsLease ? { ...options.traits, skipsLease } : options.traits;
    assert(remote !== undefined, 'a forwarded transaction must have a remote form');
    let commands: Buffer;
    try {
      commands = remote.encode(request.result);
    } catch (error) {
      request.fail(error);
      return;
    }
    const nowMs = this.#deps.system.clock.monotonicMs();
    if (request.isExtensible)
      request.deadlineMs = nowMs + this.#commandTimeoutMs() - request.graceMs;
    request.deadlineMs += transferMs(commands.length);
    const timeoutMs = Math.max(0, Math.floor(request.deadlineMs - nowMs));
    const policy = this.#policyOf(request, member);
    const identity = this.#identityOf(request, member);
    request.waitsFor = this.#addCommands(
      member,
      { commands, timeoutMs, policy, identity, traits },
      request,
      isWatched,
    );
  }

  #identityOf(
    { followsBy, identity }: WriteRequest,
    member: number,
  ): ForwardedIdentity | undefined {
    if (identity === undefined) return undefined;
    const { origin, sequence, attempt, layout, sentAtMs } = identity;
    return {
      origin,
      sequence,
      attempt,
      layout,
      followsBy: this.#deps.ring.supports(member, 'version-0.4') ? followsBy : 0,
      ageMs: Math.ceil(this.#deps.system.clock.monotonicMs() - sentAtMs),
    };
  }

  /** Flushes the other outbox, so that requests arrive in order. */
  #messageFor(member: number, bytes: number, isWatched: boolean): ForwardMessage {
    (isWatched ? this.#outbox : this.#watchedOutbox).flush();
    return (isWatched ? this.#watchedOutbox : this.#outbox).messageFor(member, bytes);
  }

  /** A request that is strict on this node stays strict, whatever the receiver's configuration. */
  #policyOf({ policy, recordKeys }: WriteRequest, member: number): QuorumPolicy {
    if (policy.sloppy === 'read' && !this.#deps.ring.supports(member, 'version-0.4'))
      return quorumPolicy(false, 'nowhere');
    return isStrict(this.#deps, policy, recordKeys[0]?.db ?? 0)
      ? quorumPolicy(true, 'nowhere')
      : policy;
  }

  #addCommands(
    member: number,
    request: ForwardedCommands,
    receiver: ResultReceiver,
    isWatched = false,
  ): ForwardMessage {
    const message = this.#messageFor(member, request.commands.length, isWatched);
    writeForwardedCommands(message.body, request);
    message.add(receiver, request.timeoutMs);
    return message;
  }

  #commandTimeoutMs(): number {
    return this.#deps.settings().timeoutMs * commandTimeouts;
  }
}

const initialBufferBytes = 1024;
/** After a longer pause on its link, a plain SET could look abandoned and be fenced (rule: plain SET). */
const plainSetTokenAgeMs = 75;

class ForwardMessage implements OutboxMessage, RequestWait {
  readonly body: ByteWriter = new ByteWriter(initialBufferBytes);
  readonly member: number;
  readonly createdAtMs: number;
  hasPlainSet = false;
  readonly #deps: ForwarderDeps;
  /** An entry is cleared when its result arrives. */
  readonly #receivers: (ResultReceiver | undefined)[] = [];
  readonly #done = new Deferred<void>();
  readonly #isWatched: boolean;
  #timeoutMs = 0;

  constructor(deps: ForwarderDeps, member: number, isWatched: boolean) {
    this.#isWatched = isWatched;
    this.#deps = deps;
    this.member = member;
    this.createdAtMs = deps.system.clock.monotonicMs();
    void deps.forwardedTransactions.trackForwarded(this.#done);
  }

  add(receiver: ResultReceiver, timeoutMs: number): void {
    this.#receivers.push(receiver);
    this.#timeoutMs = Math.max(this.#timeoutMs, timeoutMs);
  }

  send(): void {
    const { failover, ring, transport } = this.#deps;
    if (this.hasPlainSet) transport.refreshToken(ring.idOf(this.member), plainSetTokenAgeMs);
    const deliver = (reply: Buffer): void => this.#deliver(reply);
    const message = { kind: peerKinds.forward, body: this.body.finish(), onPart: deliver };
    const call = callMember(this.#deps, this.member, message, this.#timeoutMs);
    const slot = this.#receivers[0]?.slots[0] ?? 0;
    (this.#isWatched ? failover.watch(this.member, slot, call) : call).listen(
      (reply) => {
        deliver(reply);
        this.#end(undefined);
      },
      (error) => this.#end(error),
    );
  }

  expire(): RedisError {
    return this.#toClientError(new PeerError('timeout'));
  }

  /** An unreadable reply is ignored, so its requests end as unanswered. */
  #deliver(reply: Buffer): void {
    const reader = new ByteReader('a forwarded result', pooledCopy(reply));
    try {
      while (!reader.isAtEnd) this.#deliverOne(readForwardedResult(reader));
    } catch (error) {
      if (!(error instanceof CodecError)) throw error;
    }
  }

  #deliverOne({ index, isError, bytes }: ForwardedResult): void {
    const receiver = this.#receivers[index];
    if (receiver?.isPending !== true) return;
    this.#receivers[index] = undefined;
    let value: unknown;
    try {
      if (isError) throw this.#toClientError(new PeerError('refused', bytes.toString()));
      value = receiver.decodeResult(bytes);
    } catch (error) {
      receiver.fail(error instanceof CodecError ? unreadableReplyError(error) : error);
      return;
    }
    receiver.succeed(value);
  }

  #end(error: unknown): void {
    let failure: RedisError | undefined;
    for (const receiver of this.#receivers.splice(0)) {
      if (receiver === undefined) continue;
      failure ??= this.#toMessageError(error instanceof PeerError ? error : new PeerError('lost'));
      const isReplyTooLarge = failure.code === 'reply-too-large';
      receiver.fail(isReplyTooLarge && !receiver.isReadOnly ? lostReplyError() : failure);
    }
    this.#done.resolve();
  }

  /**
   * Converts the failure of a whole message. It must not be reported as a command's result, because an
   * earlier attempt may have committed (rule: receipts).
   */
  #toMessageError(error: PeerError): RedisError {
    const failure = this.#toClientError(error);
    if (failure.code === 'no-handler') {
      const name = this.#deps.ring.nameOf(this.member);
      return new RedisError(`CLUSTERDOWN coordinator ${name} is starting`, 'busy');
    }
    return isResultError(failure) ? new RedisError(failure.message, 'message-rejected') : failure;
  }

  #toClientError(error: PeerError): RedisError {
    const name = this.#deps.ring.nameOf(this.member);
    const cause = error.remoteError;
    if (error.code === 'overloaded' || cause?.code === 'busy')
      return new RedisError(`CLUSTERDOWN coordinator ${name} is overloaded`, 'busy');
    if (cause === undefined) return new NoResponseError(error, `no reply from coordinator ${name}`);
    if (cause instanceof RedisError) return cause;
    return cause.code === 'unknown'
      ? new RedisError(`UNCERTAIN disk failure on ${name}; the write may have been applied`)
      : new RedisError(`CLUSTERDOWN storage error on coordinator ${name}: ${cause.code}`);
  }
}

function lostReplyError(): RedisError {
  return new RedisError(
    'UNCERTAIN a reply exceeds the maximum frame size; the write may have been applied',
  );
}

function unreadableReplyError({ message }: CodecError): RedisError {
  return new RedisError(`UNCERTAIN the reply from the coordinator cannot be read: ${message}`);
}
