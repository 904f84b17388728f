/**
 * A client connection without a socket, following the pipelining rules of
 * `lib/server/clients/connection.ts`. A request that may overlap starts while earlier ones are in
 * flight. Any other request waits for all earlier ones and blocks later ones. Replies are delivered
 * in request order.
 *
 * As in the real server, request buffers are borrowed: they are overwritten after dispatch.
 */
import { Deferred } from '../../lib/base/maybe-promise.ts';
import type { Session } from '../../lib/commands/session/session.ts';
import { toPlainReply } from '../support/fake-node.ts';
import type { SimMachine } from './sim-machine.ts';

export type CommandArg = string | number | Buffer;

interface PendingRequest {
  readonly result: Deferred<unknown>;
  readonly args: readonly Buffer[];
  reply: { readonly value: unknown } | { readonly error: unknown } | undefined;
}

export class SimConnection {
  readonly session: Session;
  readonly #machine: SimMachine;
  readonly #incarnation: number;
  /** Schedules `run` for a later event-loop tick of the machine. */
  readonly #defer: (run: () => void) => void;
  /** Requests that have not started yet. */
  readonly #queued: PendingRequest[] = [];
  /** Started requests whose replies have not been delivered yet. */
  readonly #inFlight: PendingRequest[] = [];
  #isExclusive = false;

  constructor(machine: SimMachine, defer: (run: () => void) => void) {
    this.#machine = machine;
    this.#incarnation = machine.incarnation;
    this.#defer = defer;
    this.session = machine.session();
  }

  /** Number of requests that are awaiting a reply. */
  get pendingCount(): number {
    return this.#queued.length + this.#inFlight.length;
  }

  /** Sends a command. Replies are converted to plain data and resolve in request order. */
  send(...words: readonly CommandArg[]): Deferred<unknown> {
    const result = new Deferred<unknown>();
    this.#queued.push({ result, args: words.map(bytesOf), reply: undefined });
    this.#start();
    return result;
  }

  #start(): void {
    if (this.#machine.incarnation !== this.#incarnation || !this.#machine.isUp) return;
    const { dispatch } = this.#machine.running;
    for (let next = this.#queued[0]; next !== undefined; next = this.#queued[0]) {
      const { args } = next;
      const waits = this.#inFlight.length > 0;
      if (waits && (this.#isExclusive || !dispatch.overlaps(this.session, args))) return;
      this.#queued.shift();
      this.#inFlight.push(next);
      const reply = this.#machine.begin(this.session, args);
      if (reply.pending) this.#isExclusive = dispatch.overlaps(this.session, args) !== true;
      this.#await(next, reply);
      for (const bytes of args) bytes.fill('#');
    }
  }

  #await(request: PendingRequest, reply: ReturnType<SimMachine['begin']>): void {
    const complete = (outcome: PendingRequest['reply']): void => {
      request.reply = outcome;
      this.#deliverReplies();
    };
    reply.listen(
      (value) => complete({ value: toPlainReply(value) }),
      (error) => complete({ error }),
    );
  }

  #deliverReplies(): void {
    for (let first = this.#inFlight[0]; first?.reply !== undefined; first = this.#inFlight[0]) {
      this.#inFlight.shift();
      if ('value' in first.reply) first.result.resolve(first.reply.value);
      else first.result.reject(first.reply.error);
    }
    if (this.#queued.length > 0) this.#defer(() => this.#start());
  }
}

function bytesOf(word: CommandArg): Buffer {
  return Buffer.from(typeof word === 'number' ? String(word) : word);
}
