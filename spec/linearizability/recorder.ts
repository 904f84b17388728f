/** Sends the requests of sequential clients and records them, with their replies, as a history. */
import type { Operation, Reply } from './history.ts';
import type { Request } from './mix.ts';

export interface Connection {
  /** Rejects if no reply will arrive. */
  send(words: readonly string[]): PromiseLike<Reply>;
}

/** Errors which guarantee that the command was not executed. */
export const refusalPattern =
  /^-(EXECABORT .*because of: )?(UNAVAILABLE|CLUSTERDOWN|MISCONF|LOADING|TRYAGAIN|BUSY|ERR server is shutting down|ERR this node is no longer a member)\b/;
const uncertainPattern = /^-(UNCERTAIN|ERR internal error)/;

type Invocation = Pick<Operation, 'client' | 'node' | 'words' | 'queue' | 'watched'>;

export class HistoryRecorder {
  readonly operations: Operation[] = [];
  /** Counts of refusals and indeterminate errors, by message. */
  readonly troubles = new Map<string, number>();
  readonly #nowMs: () => number;
  #lastMs = 0;
  #ids = 0;

  constructor(nowMs: () => number) {
    this.#nowMs = nowMs;
  }

  /** Sends and records a request. Returns false if it was refused or its outcome is unknown. */
  async perform(
    connection: Connection,
    { client, node }: Pick<Operation, 'client' | 'node'>,
    { commands, isTransaction = false, watched = [] }: Request,
  ): Promise<boolean> {
    const record = (
      invocation: Omit<Invocation, 'client' | 'node'>,
      send: () => PromiseLike<Reply>,
    ) => this.#record({ client, node, ...invocation }, send);
    if (!isTransaction) {
      const [words = []] = commands;
      return record({ words }, () => connection.send(words));
    }
    if (watched.length > 0) {
      const words = ['watch', ...watched];
      if (!(await record({ words }, () => connection.send(words)))) return false;
    }
    return record({ words: ['exec'], queue: commands, watched }, () => {
      void connection.send(['multi']).then(noop, noop);
      for (const words of commands) void connection.send(words).then(noop, noop);
      return connection.send(['exec']);
    });
  }

  async #record(invocation: Invocation, send: () => PromiseLike<Reply>): Promise<boolean> {
    const started = { id: this.#ids, ...invocation, calledMs: this.#nextTimeMs() };
    this.#ids += 1;
    let reply: Reply;
    try {
      reply = await send();
    } catch (error) {
      reply = `-UNCERTAIN ${error instanceof Error ? error.message : error}`;
    }
    const failure = findAvailabilityError(reply);
    if (failure === undefined) {
      this.operations.push({ ...started, reply, returnedMs: this.#nextTimeMs() });
      return true;
    }
    this.troubles.set(failure, (this.troubles.get(failure) ?? 0) + 1);
    // A multi-key command may be refused for one key and applied to another.
    const hadNoEffect =
      refusalPattern.test(failure) && reply === failure && invocation.words[0] !== 'mset';
    if (!hadNoEffect) this.operations.push(started);
    return false;
  }

  /** Returns the current time, adjusted to be strictly increasing. */
  #nextTimeMs(): number {
    this.#lastMs = Math.max(this.#nowMs(), this.#lastMs + 1e-6);
    return this.#lastMs;
  }
}

/** Returns the first refusal or indeterminate error in a reply, searching nested arrays too. */
function findAvailabilityError(reply: Reply): string | undefined {
  if (typeof reply === 'string') {
    return refusalPattern.test(reply) || uncertainPattern.test(reply) ? reply : undefined;
  }
  if (!Array.isArray(reply)) return undefined;
  for (const one of reply) {
    const failure = findAvailabilityError(one);
    if (failure !== undefined) return failure;
  }
  return undefined;
}

function noop(): void {}
