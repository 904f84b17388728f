/**
 * A client connection without a socket, following the pipelining rules of
 * `lib/server/clients/connection.ts`. A request that may overlap starts while earlier ones are in
 * flight. Any other request waits for all earlier ones and blocks later ones. Replies are delivered
 * in request order.
 *
 * As in the real server, request buffers are borrowed: they are overwritten after dispatch.
 */
import { Deferred } from '../../lib/base/later.ts';
import type { Session } from '../../lib/commands/session/session.ts';
import { plain } from '../support/fake-ports.ts';
import type { SimMachine } from './sim-machine.ts';

export type Word = string | number | Buffer;

interface Place {
  readonly answer: Deferred<unknown>;
  readonly args: readonly Buffer[];
  reply: { readonly value: unknown } | { readonly error: unknown } | undefined;
}

export class SimConnection {
  readonly session: Session;
  readonly #machine: SimMachine;
  readonly #life: number;
  /** Schedules `run` for a later event-loop tick of the machine. */
  readonly #later: (run: () => void) => void;
  /** Requests that have not started yet. */
  readonly #held: Place[] = [];
  /** Started requests whose replies have not been delivered yet. */
  readonly #places: Place[] = [];
  #alone = false;

  constructor(machine: SimMachine, later: (run: () => void) => void) {
    this.#machine = machine;
    this.#life = machine.lives;
    this.#later = later;
    this.session = machine.session();
  }

  /** Number of requests that are awaiting a reply. */
  get open(): number {
    return this.#held.length + this.#places.length;
  }

  /** Sends a command. Replies are converted to plain data and resolve in request order. */
  send(...words: readonly Word[]): Deferred<unknown> {
    const answer = new Deferred<unknown>();
    this.#held.push({ answer, args: words.map(bytesOf), reply: undefined });
    this.#start();
    return answer;
  }

  #start(): void {
    if (this.#machine.lives !== this.#life || !this.#machine.isUp) return;
    const { dispatch } = this.#machine.running;
    for (let next = this.#held[0]; next !== undefined; next = this.#held[0]) {
      const { args } = next;
      const waits = this.#places.length > 0;
      if (waits && (this.#alone || !dispatch.overlaps(this.session, args))) return;
      this.#held.shift();
      this.#places.push(next);
      const reply = this.#machine.begin(this.session, args);
      if (reply.pending) this.#alone = dispatch.overlaps(this.session, args) !== true;
      this.#await(next, reply);
      for (const bytes of args) bytes.fill('#');
    }
  }

  #await(place: Place, reply: ReturnType<SimMachine['begin']>): void {
    const fill = (filled: Place['reply']): void => {
      place.reply = filled;
      this.#leave();
    };
    reply.listen(
      (value) => fill({ value: plain(value) }),
      (error) => fill({ error }),
    );
  }

  #leave(): void {
    for (let first = this.#places[0]; first?.reply !== undefined; first = this.#places[0]) {
      this.#places.shift();
      if ('value' in first.reply) first.answer.resolve(first.reply.value);
      else first.answer.reject(first.reply.error);
    }
    if (this.#held.length > 0) this.#later(() => this.#start());
  }
}

function bytesOf(word: Word): Buffer {
  return Buffer.from(typeof word === 'number' ? String(word) : word);
}
