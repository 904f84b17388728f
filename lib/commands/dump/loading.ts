/** DYN.LOAD: takes over the data in the dump file of a Redis, or of this server. */
import { CodecError } from '../../base/byte-reader.ts';
import { RedisError } from '../../base/errors.ts';
import { ErrorReply, type Reply } from '../../protocol/reply.ts';
import { DumpFileReader, type DumpPart } from '../../rdb/dump-file.ts';
import { Options } from '../arguments.ts';
import type { Call, Command } from '../command.ts';
import { corruptHere } from '../errors.ts';
import { beside, unseen } from '../unseen.ts';

/** What is read from the disk at once. */
const pieceBytes = 1024 * 1024;
/** Keys that are stored at the same time. Their bytes may be as many elements, each a record. */
const roundKeys = 100;
const roundBytes = 64 * 1024;
const isThere = /^BUSYKEY|^ERR Library .* already exists$/;

/** Answers how many keys it has stored. */
async function load(call: Call, args: readonly Buffer[]): Promise<Reply> {
  const options = new Options(args, 1);
  const replaces = options.take('replace');
  if (!options.done) options.refuse();
  const { files, members, settings } = call.ports;
  members.requireAll('collections', 'DYN.LOAD');
  const name = settings.text('dbfilename');
  if (!(await files.names()).includes(name)) {
    throw new RedisError(`ERR there is no file ${name} in dir`);
  }
  const parts = (): AsyncIterable<DumpPart> => partsIn(files.pieces(name, pieceBytes));
  await check(parts(), settings.number('databases'));
  const loader = new Loader(call, replaces);
  for await (const part of parts()) await loader.add(part);
  return loader.finish();
}

async function* partsIn(pieces: AsyncIterable<Buffer>): AsyncGenerator<DumpPart> {
  const reader = new DumpFileReader();
  for await (const piece of pieces) yield* reader.take(piece);
  yield* reader.finish();
}

/** Nothing is stored unless all can be. */
async function check(parts: AsyncIterable<DumpPart>, databases: number): Promise<void> {
  try {
    for await (const part of parts) {
      if ('db' in part && part.db >= databases) {
        throw new CodecError(`the file has keys in database ${part.db}: set databases to more`);
      }
    }
  } catch (error) {
    if (!(error instanceof CodecError)) throw error;
    throw new RedisError(`ERR nothing was loaded: ${error.message}`);
  }
}

type Request = readonly (string | Buffer)[];

/** Stores keys in rounds. A round runs to its end, so the count of a failure is exact. */
class Loader {
  readonly #call: Call;
  readonly #replaces: boolean;
  #round: { readonly db: number; readonly request: Request }[] = [];
  #roundBytes = 0;
  #stored = 0;

  constructor(call: Call, replaces: boolean) {
    this.#call = unseen(call);
    this.#replaces = replaces;
  }

  async add(part: DumpPart): Promise<void> {
    if ('library' in part) {
      const policy = this.#replaces ? 'REPLACE' : 'APPEND';
      const request = ['FUNCTION', 'RESTORE', part.library, policy];
      this.#check(await this.#run(0, 'function|restore', request));
      return;
    }
    const { db, key, expireAtMs, dump } = part;
    const { clock } = this.#call.ports.system;
    if (expireAtMs !== 0 && expireAtMs <= clock.wallMs()) return;
    const replace = this.#replaces ? ['REPLACE'] : [];
    const request = ['RESTORE', key, String(expireAtMs), dump, 'ABSTTL', ...replace];
    this.#round.push({ db, request });
    this.#roundBytes += dump.length;
    if (this.#round.length >= roundKeys || this.#roundBytes >= roundBytes) await this.#store();
  }

  async finish(): Promise<number> {
    await this.#store();
    return this.#stored;
  }

  async #store(): Promise<void> {
    const round = this.#round;
    this.#round = [];
    this.#roundBytes = 0;
    const restores = round.map(({ db, request }) => this.#restore(db, request));
    const replies = await Promise.all(restores);
    this.#stored += replies.filter((reply) => !(reply instanceof ErrorReply)).length;
    for (const reply of replies) this.#check(reply);
  }

  /** A key with corrupt rows cannot be read, and so not be replaced; but it can be deleted. */
  async #restore(db: number, request: Request): Promise<Reply | undefined> {
    const reply = await this.#run(db, 'restore', request);
    const isCorrupt = reply instanceof ErrorReply && reply.text === corruptHere;
    if (!isCorrupt || !this.#replaces) return reply;
    await this.#run(db, 'del', ['DEL', ...request.slice(1, 2)]);
    return this.#run(db, 'restore', request);
  }

  async #run(db: number, name: string, request: Request): Promise<Reply | undefined> {
    const words = request.map((word) => (typeof word === 'string' ? Buffer.from(word) : word));
    return await this.#call.commands.named(name)?.run(beside(this.#call, db), words);
  }

  /** What is there already stays; that is no failure. */
  #check(reply: Reply | undefined): void {
    if (!(reply instanceof ErrorReply) || isThere.test(reply.text)) return;
    throw new RedisError(`${reply.text} (${this.#stored} keys were loaded: try again)`);
  }
}

export const loadCommand: Command = {
  group: 'dynamo',
  since: '0.1.0',
  name: 'dyn.load',
  arity: -1,
  flags: ['write', 'denyoom', 'admin', 'noscript', 'no_multi'],
  summary: 'Take over the data in the dump file of a Redis, which lies in dir',
  syntax: '[REPLACE]',
  handler: load,
};
