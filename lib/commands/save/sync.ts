/**
 * The part of the replication protocol that `redis-cli --rdb` uses. SYNC streams a dump of the whole
 * ring as `$EOF:mark CRLF dump mark`, at the pace of the client. If a read fails, the connection is
 * closed without the final mark.
 *
 * No commands follow the dump, so a real replica would silently fall behind. SYNC is therefore
 * refused unless the client has declared that it wants only the dump.
 */

import { RedisError, syntaxError } from '../../base/errors.ts';
import { noReply, ok, RawBytes, type Reply } from '../../redis/resp/reply.ts';
import { dumpIdBytes } from '../../storage/dumps/save-record.ts';
import type { Command, CommandContext, Handler } from '../core/command.ts';
import { OptionReader, parseIntegerInRange } from '../protocol/arguments.ts';
import type { Session } from '../session/session.ts';
import { backupChunks, type DumpScope } from './saving.ts';

interface SyncOptions {
  acceptsEofMark: boolean;
  isDumpOnly: boolean;
  scope: DumpScope;
}

const defaultOptions: SyncOptions = {
  acceptsEofMark: false,
  isDumpOnly: false,
  scope: 'everything',
};
const optionsBySession = new WeakMap<Session, SyncOptions>();

const markBytes = 20;
const noReplicas =
  'ERR a ring cannot be replicated to Redis; for a one-time copy, use redynamo backup or ' +
  'redis-cli --rdb (6.2 or later)';

const replconf: Handler = ({ session }, args) => {
  if (args.length % 2 === 0) throw new RedisError(syntaxError);
  const options = { ...(optionsBySession.get(session) ?? defaultOptions) };
  for (const reader = new OptionReader(args, 1); !reader.done;) {
    const [name, value] = [reader.value().toString('utf8', 0, 128), reader.value()];
    switch (name.toLowerCase()) {
      case 'capa':
        options.acceptsEofMark ||= value.toString().toLowerCase() === 'eof';
        break;
      case 'rdb-only':
        options.isDumpOnly = parseIntegerInRange(value, 0, 1) === 1;
        break;
      case 'rdb-filter-only':
        if (value.toString().toLowerCase() !== 'functions') {
          throw new RedisError(
            'ERR Unsupported rdb-filter-only option: only functions is supported',
          );
        }
        options.scope = 'functions';
        break;
      case 'listening-port':
      case 'ip-address':
        throw new RedisError(noReplicas);
      default:
        throw new RedisError(`ERR Unrecognized REPLCONF option: ${name}`);
    }
  }
  optionsBySession.set(session, options);
  return ok;
};

async function sync(call: CommandContext): Promise<Reply> {
  const { session } = call;
  const { stream, address: client } = session;
  const { random, log } = call.deps.system;
  const { acceptsEofMark, isDumpOnly, scope } = optionsBySession.get(session) ?? defaultOptions;
  if (!isDumpOnly || stream === undefined || session.replies !== 'on')
    throw new RedisError(noReplicas);
  if (!acceptsEofMark) throw new RedisError('ERR SYNC requires REPLCONF capa eof');
  const mark = random.bytes(markBytes).toString('hex');
  let bytes = 0;
  try {
    for await (const chunk of backupChunks(
      call,
      { id: random.bytes(dumpIdBytes).toString('hex') },
      scope,
    )) {
      // Until the header is sent, a failure is an error reply and redis-cli leaves its file alone.
      if (bytes === 0) await stream.sendPart(new RawBytes(Buffer.from(`$EOF:${mark}\r\n`)));
      await stream.sendPart(new RawBytes(chunk));
      if (session.isDisconnected) return noReply;
      bytes += chunk.length;
    }
  } catch (error) {
    log.warning('failed to send a dump', { client, error: String(error) });
    throw error;
  }
  log.notice('sent a dump', { client, bytes });
  session.closing = true;
  return new RawBytes(Buffer.from(mark));
}

export const syncCommands: readonly Command[] = [
  {
    group: 'server',
    name: 'replconf',
    arity: -1,
    flags: ['admin', 'noscript', 'loading', 'stale', 'allow_busy'],
    since: '3.0.0',
    summary: 'Set the options of a following SYNC',
    syntax: '[option value [option value ...]]',
    handler: replconf,
  },
  {
    group: 'server',
    name: 'sync',
    arity: 1,
    flags: ['admin', 'noscript', 'no_async_loading', 'no_multi'],
    since: '1.0.0',
    summary: 'Send a dump of the whole ring to redis-cli --rdb',
    syntax: '',
    handler: sync,
  },
];
