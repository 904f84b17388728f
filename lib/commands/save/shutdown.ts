/**
 * SHUTDOWN. Acknowledged writes are durable without a dump, so one is written only for SAVE. As in
 * Redis, the node keeps running if that dump fails, unless FORCE is given.
 */
import { RedisError, syntaxError } from '../../base/errors.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import { noReply, ok, type Reply } from '../../redis/resp/reply.ts';
import type { Command, CommandContext } from '../core/command.ts';
import { OptionReader } from '../protocol/arguments.ts';
import { saveAndLog } from './saving.ts';

function shutdown(call: CommandContext, args: readonly Buffer[]): MaybePromise<Reply> {
  const words = { nosave: false, save: false, now: false, force: false, abort: false };
  const options = new OptionReader(args, 1);
  while (!options.done) {
    if (options.take('nosave')) words.nosave = true;
    else if (options.take('save')) words.save = true;
    else if (options.take('now')) words.now = true;
    else if (options.take('force')) words.force = true;
    else if (options.take('abort')) words.abort = true;
    else options.reject();
  }
  const others = words.nosave || words.save || words.now || words.force;
  if ((words.abort && others) || (words.nosave && words.save)) throw new RedisError(syntaxError);
  if (words.abort) return abort(call);
  return words.save ? saveAndStop(call, words.force) : stop(call);
}

async function saveAndStop(call: CommandContext, force: boolean): Promise<Reply> {
  const { session, deps, pause } = call;
  const { pendingShutdowns } = deps.disk.saves;
  pendingShutdowns.add(session.id);
  // A single node's final dump must hold every acknowledged write. A ring keeps taking writes.
  if (!deps.cluster.isMultiNode) pause.beginShutdown();
  const isSaved = await saveAndLog(call);
  const isAborted = !pendingShutdowns.delete(session.id);
  if (!isAborted && (isSaved || force)) return stop(call);
  if (pendingShutdowns.size === 0) pause.cancelShutdown();
  throw new RedisError('ERR Errors trying to SHUTDOWN. Check logs.');
}

function abort({ deps, pause }: CommandContext): Reply {
  const { pendingShutdowns } = deps.disk.saves;
  if (pendingShutdowns.size === 0) throw new RedisError('ERR No shutdown in progress.');
  pendingShutdowns.clear();
  pause.cancelShutdown();
  deps.system.log.notice('shutdown aborted');
  return ok;
}

function stop({ session, deps }: CommandContext): Reply {
  session.closing = true;
  deps.server.shutdown();
  return noReply;
}

export const shutdownCommand: Command = {
  group: 'server',
  name: 'shutdown',
  arity: -1,
  flags: ['admin', 'noscript', 'loading', 'stale', 'no_multi', 'allow_busy'],
  since: '1.0.0',
  summary: 'Flush all acknowledged writes to disk and stop the node',
  syntax: '[NOSAVE | SAVE] [NOW] [FORCE] [ABORT]',
  handler: shutdown,
};
