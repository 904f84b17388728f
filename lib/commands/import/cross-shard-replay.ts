/**
 * Replays a command whose keys have no common owner, as several transactions. That is safe because
 * the import is the only writer.
 */

import { Bulk, type Reply } from '../../redis/resp/reply.ts';
import { type Args, buildRequest, toKeyword } from '../dump/replay-table.ts';
import { argument, parseClampedInteger } from '../protocol/arguments.ts';
import { ImportFailure } from './import-errors.ts';

/** Runs commands on keys of one slot as a transaction, and throws if any of them fails. */
type Run = (db: number, commands: readonly Args[]) => Promise<readonly Reply[]>;

export interface CrossShardCommand {
  readonly db: number;
  readonly args: Args;
  /** The elements of `args` that are keys. */
  readonly keys: Args;
}

/** `tag` is a hash tag that no key of the source uses. */
export async function replayAcrossShards(
  run: Run,
  command: CrossShardCommand,
  tag: string,
): Promise<void> {
  const { db, args } = command;
  const name = toKeyword(args[0]);
  const [from, to] = [argument(args, 1), argument(args, 2)];
  if (name === 'smove') {
    await run(db, [buildRequest('sadd', to, argument(args, 3))]);
    await run(db, [buildRequest('srem', from, argument(args, 3))]);
  } else if (/^b?(lmove|rpoplpush)$/.test(name)) {
    const [pop, push] = name.endsWith('lmove')
      ? args.slice(3).map((end) => toKeyword(end)[0])
      : 'rl';
    const [item] = await run(db, [buildRequest(`${pop}pop`, from)]);
    await run(db, [buildRequest(`${push}push`, to, bytesOf(item))]);
  } else if (name === 'copy' || name.startsWith('rename')) {
    const dbAt = args.findLastIndex((word, at) => at > 2 && toKeyword(word) === 'db');
    const toDb = dbAt < 0 ? db : parseClampedInteger(argument(args, dbAt + 1));
    await run(toDb, [restoreRequest(to, await run(db, dumpRequests(from)))]);
    if (name !== 'copy') await run(db, [buildRequest('del', from)]);
  } else await replayOnCopies(run, command, tag);
}

/** Runs the command on copies of its keys in one slot, and writes back those that it changed. */
async function replayOnCopies(
  run: Run,
  { db, args, keys }: CrossShardCommand,
  tag: string,
): Promise<void> {
  const copyOf = (key: Buffer): Buffer => Buffer.concat([Buffer.from(`{${tag}}`), key]);
  const before: (readonly Reply[])[] = [];
  for (const key of keys) before.push(await run(db, dumpRequests(key)));
  const copies = keys.map(copyOf);
  const keyArguments = new Set(keys);
  const replies = await run(db, [
    ...copies.map((copy, at) => restoreRequest(copy, before[at] ?? [])),
    args.map((word) => (keyArguments.has(word) ? copyOf(word) : word)),
    ...copies.flatMap(dumpRequests),
    ...copies.map((copy) => buildRequest('del', copy)),
  ]);
  const after = replies.slice(keys.length + 1);
  for (const [at, key] of keys.entries()) {
    const request = restoreRequest(key, after.slice(2 * at, 2 * at + 2));
    const previous = restoreRequest(key, before[at] ?? []);
    if (request.some((word, index) => !previous[index]?.equals(word))) await run(db, [request]);
  }
}

function dumpRequests(key: Buffer): readonly Args[] {
  return [buildRequest('dump', key), buildRequest('pexpiretime', key)];
}

/** Takes the replies of `dumpRequests`. */
function restoreRequest(key: Buffer, [dump, expireAtMs]: readonly Reply[]): Args {
  if (dump === null) return buildRequest('del', key);
  const expiry = Math.max(0, Number(expireAtMs));
  return buildRequest('restore', key, expiry, bytesOf(dump), 'absttl', 'replace');
}

function bytesOf(reply: Reply | undefined): Buffer {
  if (Buffer.isBuffer(reply)) return reply;
  if (reply instanceof Bulk) return Buffer.from(reply.text, 'latin1');
  throw new ImportFailure('the ring lacks an element that the source has moved');
}
