/** Sends the requests of sequential clients and records them, with their replies, as a history. */
import type { Operation, Reply } from './history.ts';
import type { Request } from './mix.ts';

export interface Connection {
  /** Rejects if no reply will arrive. */
  send(words: readonly string[]): PromiseLike<Reply>;
}

/** Errors which guarantee that the command was not executed. */
export const refusals = /^-(UNAVAILABLE|CLUSTERDOWN|MISCONF|LOADING|TRYAGAIN|BUSY)\b/;
const doubts = /^-(UNCERTAIN|ERR internal error)/;

type Asked = Pick<Operation, 'client' | 'node' | 'words' | 'queue' | 'watched'>;

export class Recorder {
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
    const note = (asked: Omit<Asked, 'client' | 'node'>, ask: () => PromiseLike<Reply>) =>
      this.#note({ client, node, ...asked }, ask);
    if (!isTransaction) {
      const [words = []] = commands;
      return note({ words }, () => connection.send(words));
    }
    if (watched.length > 0) {
      const words = ['watch', ...watched];
      if (!(await note({ words }, () => connection.send(words)))) return false;
    }
    return note({ words: ['exec'], queue: commands, watched }, () => {
      void connection.send(['multi']).then(nothing, nothing);
      for (const words of commands) void connection.send(words).then(nothing, nothing);
      return connection.send(['exec']);
    });
  }

  async #note(asked: Asked, ask: () => PromiseLike<Reply>): Promise<boolean> {
    const begun = { id: this.#ids, ...asked, calledMs: this.#moment() };
    this.#ids += 1;
    let reply: Reply;
    try {
      reply = await ask();
    } catch (error) {
      reply = `-UNCERTAIN ${error instanceof Error ? error.message : error}`;
    }
    const trouble = troubleIn(reply);
    if (trouble === undefined) {
      this.operations.push({ ...begun, reply, returnedMs: this.#moment() });
      return true;
    }
    this.troubles.set(trouble, (this.troubles.get(trouble) ?? 0) + 1);
    // A multi-key command may be refused for one key and applied to another.
    const isUndone = refusals.test(trouble) && reply === trouble && asked.words[0] !== 'mset';
    if (!isUndone) this.operations.push(begun);
    return false;
  }

  /** Returns the current time, adjusted to be strictly increasing. */
  #moment(): number {
    this.#lastMs = Math.max(this.#nowMs(), this.#lastMs + 1e-6);
    return this.#lastMs;
  }
}

/** Returns the first refusal or indeterminate error in a reply, searching nested arrays too. */
function troubleIn(reply: Reply): string | undefined {
  if (typeof reply === 'string') {
    return refusals.test(reply) || doubts.test(reply) ? reply : undefined;
  }
  if (!Array.isArray(reply)) return undefined;
  for (const one of reply) {
    const trouble = troubleIn(one);
    if (trouble !== undefined) return trouble;
  }
  return undefined;
}

function nothing(): void {}
