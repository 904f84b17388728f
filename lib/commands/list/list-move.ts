/**
 * LMOVE and its variants. If no node can run the transaction, the move runs as a pop and a push.
 * The pop stays unacknowledged until the push succeeds (replication/pops/unacked-pops.ts), so
 * the item is requeued if the push fails or this node dies in between. A failure can therefore
 * leave the item in both lists, but cannot lose it.
 */

import { mapKey } from '../../base/bytes.ts';
import { Bulk, type Reply } from '../../redis/resp/reply.ts';
import {
  atomicOnKeys,
  collectionReader,
  collectionWriter,
  toBulkOrNull,
} from '../collections/elements.ts';
import type { CommandContext, Handler } from '../core/command.ts';
import { argument, firstTwoKeys } from '../protocol/arguments.ts';
import { Session } from '../session/session.ts';
import { unlessFenced } from '../transactions/cross-shard.ts';
import { type ListEnd, moveItem, popItems, pushItems } from './list-operations.ts';

export type ListEndsParser = (args: readonly Buffer[]) => readonly [from: ListEnd, to: ListEnd];

/** Creates a handler that runs `COMMAND source destination ...` as a transaction. */
export function createListMoveHandler(parseEnds: ListEndsParser): Handler {
  return atomicOnKeys(
    firstTwoKeys,
    (call, args) => {
      const [from, to] = parseEnds(args);
      const source = { key: argument(args, 1), end: from };
      return toBulkOrNull(moveItem(call, source, { key: argument(args, 2), end: to }));
    },
    unlessFenced((call, args) => moveAcrossShards(call, firstTwoKeys(args), parseEnds(args))),
  );
}

const popHandlers = { left: popHandler('left'), right: popHandler('right') } as const;
const pushHandlers = { left: pushHandler('left'), right: pushHandler('right') } as const;

function popHandler(end: ListEnd): Handler {
  return collectionWriter('list', (items, call, args) =>
    toBulkOrNull(popItems(call, argument(args, 1), items, end)[0]),
  );
}

function pushHandler(end: ListEnd): Handler {
  return collectionWriter('list', (items, call, args) => {
    pushItems(call, argument(args, 1), items, end, [mapKey(argument(args, 2))]);
    return items.size;
  });
}

/** Runs LLEN, which throws WRONGTYPE if the key is not a list. */
const checkListType: Handler = collectionReader('list', (items) => items.size);

async function moveAcrossShards(
  call: CommandContext,
  [source, target]: readonly Buffer[],
  [from, to]: readonly [ListEnd, ListEnd],
): Promise<Reply> {
  await checkListType(call, [Buffer.from('LLEN'), target as Buffer]);
  const proxy = createProxySession(call);
  const name = { left: 'L', right: 'R' } as const;
  const request = [Buffer.from(`${name[from]}POP`), source as Buffer];
  const reply = await popHandlers[from]({ ...call, session: proxy }, request);
  if (reply === null) return null;
  const item = reply instanceof Bulk ? Buffer.from(reply.text, 'latin1') : (reply as Buffer);
  try {
    await pushHandlers[to](call, [Buffer.from(`${name[to]}PUSH`), target as Buffer, item]);
  } catch (error) {
    proxy.unackedPops?.pop()?.requeue();
    throw error;
  }
  proxy.acknowledgePops(1);
  return item;
}

/** Creates an internal session that holds the unacknowledged pop until the push has succeeded. */
function createProxySession({ deps, session }: CommandContext): Session {
  const proxy = new Session(
    0,
    session.address,
    session.localAddress,
    deps.system.clock.monotonicMs(),
  );
  proxy.authenticated = true;
  proxy.defersDelivery = true;
  proxy.caller = session;
  proxy.db = session.db;
  proxy.r = session.r;
  proxy.w = session.w;
  proxy.user = session.user;
  proxy.unackedPops = [];
  return proxy;
}
