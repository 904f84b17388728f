/** Replays the stream commands that appear in an AOF but that clients cannot send here. */
import { RedisError, syntaxError } from '../../base/errors.ts';
import { releasedConsumer } from '../../redis/rdb/value.ts';
import { ok } from '../../redis/resp/reply.ts';
import { argument, parseClampedInteger, parseIntegerInRange } from '../protocol/arguments.ts';
import { requireConsumerGroup } from '../stream/consumer-group.ts';
import {
  nameArgument,
  parseStreamIds,
  rawArguments,
  streamWriteHandler,
} from '../stream/stream-handlers.ts';
import { type Args, type ReplayTable, toKeyword } from './replay-table.ts';

export function addStreamCommands(table: ReplayTable): void {
  for (const name of ['xadd', 'xtrim']) table.rewrite(name, withoutReplayOptions);
  table.add('xnack', -7, xnack);
  // These only maintain the state by which Redis detects a repeated XADD.
  for (const name of ['xcfgset', 'xidmprecord']) table.add(name, -2, () => ok);
}

/** The number of arguments that an option of XADD or XTRIM takes, apart from `~` and `=`. */
const keptOptions = new Map(
  Object.entries({ nomkstream: 0, keepref: 0, delref: 0, acked: 0, maxlen: 1, minid: 1 }),
);
/** An approximate trim is logged as the exact one that it amounted to, but keeps its LIMIT. */
const droppedOptions = new Map(Object.entries({ limit: 1, idmpauto: 1, idmp: 2 }));

function withoutReplayOptions(args: Args): Args {
  const kept = args.slice(0, 2);
  for (let at = 2; ;) {
    const word = toKeyword(args[at]);
    const values = keptOptions.get(word) ?? droppedOptions.get(word);
    if (values === undefined) return kept.concat(args.slice(at));
    const hasModifier = word.startsWith('m') && /^[~=]$/.test(toKeyword(args[at + 1]));
    const end = at + 1 + values + (hasModifier ? 1 : 0);
    if (keptOptions.has(word)) kept.push(...args.slice(at, end));
    at = end;
  }
}

/** Options may precede or follow `IDS count ...`. */
function readIdBlock(args: Args, from: number) {
  const start = 2 + args.findIndex((word, at) => at >= from && toKeyword(word) === 'ids');
  if (start < 2 || start >= args.length) throw new RedisError(syntaxError);
  const end =
    start + parseIntegerInRange(argument(args, start - 1), 1, args.length - start, syntaxError);
  const options = [...args.slice(from, start - 2), ...args.slice(end)].map(toKeyword);
  return { ids: parseStreamIds(args.slice(0, end), start), options };
}

const xnack = streamWriteHandler(rawArguments, (stream, args, { key }) => {
  const { ids, options } = readIdBlock(args, 3);
  const group = requireConsumerGroup(stream, key, nameArgument(args, 2));
  for (const id of ids) {
    const pending = group.pendingAt(id);
    if (pending === undefined && !(options.includes('force') && stream.has(id))) continue;
    const deliveries = deliveriesAfterNack(pending?.deliveries ?? 0, options);
    group.touchConsumer(releasedConsumer, 0);
    group.deliver({ id, consumer: releasedConsumer, deliveredAtMs: 0, deliveries });
  }
  return ok;
});

function deliveriesAfterNack(before: number, options: readonly string[]): number {
  const at = options.lastIndexOf('retrycount');
  if (at >= 0) return Math.max(0, parseClampedInteger(Buffer.from(options[at + 1] ?? '')));
  if (options.includes('fatal')) return Number.MAX_SAFE_INTEGER;
  return options.includes('silent') ? Math.max(0, before - 1) : before;
}
