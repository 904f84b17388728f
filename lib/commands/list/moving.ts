/**
 * LMOVE and its variants. If no node owns both lists, the move runs as a pop followed by a push.
 * The pop stays unacknowledged until the push succeeds (replication/transactions/parcels.ts), so
 * the item is requeued if the push fails or this node dies in between. A failure can therefore
 * leave the item in both lists, but cannot lose it.
 */
import { mapKey } from '../../base/bytes.ts';
import { Bulk, type Reply } from '../../redis/resp/reply.ts';
import { bulkOf, reads, together, writes } from '../collections/elements.ts';
import type { Call, Handler } from '../core/command.ts';
import { sessionOfPeer } from '../forwarding/delegated.ts';
import { argument, firstTwoKeys } from '../protocol/arguments.ts';
import type { Session } from '../session/session.ts';
import { type End, move, pop, push } from './items.ts';

export type EndsOf = (args: readonly Buffer[]) => readonly [from: End, to: End];

/** Creates a handler that runs `COMMAND source destination ...` as a transaction. */
export function moves(endsOf: EndsOf): Handler {
  return together(
    firstTwoKeys,
    (call, args) => {
      const [from, to] = endsOf(args);
      const source = { key: argument(args, 1), end: from };
      return bulkOf(move(call, source, { key: argument(args, 2), end: to }));
    },
    (call, args) => moveApart(call, firstTwoKeys(args), endsOf(args)),
  );
}

const takes = { left: taking('left'), right: taking('right') } as const;
const pushes = { left: pushing('left'), right: pushing('right') } as const;

function taking(end: End): Handler {
  return writes('list', (items, call, args) => bulkOf(pop(call, argument(args, 1), items, end)[0]));
}

function pushing(end: End): Handler {
  return writes('list', (items, call, args) => {
    push(call, argument(args, 1), items, end, [mapKey(argument(args, 2))]);
    return items.size;
  });
}

/** Runs LLEN, which throws WRONGTYPE if the key is not a list. */
const length: Handler = reads('list', (items) => items.size);

async function moveApart(
  call: Call,
  [source, target]: readonly Buffer[],
  [from, to]: readonly [End, End],
): Promise<Reply> {
  await length(call, [Buffer.from('LLEN'), target as Buffer]);
  const carrier = carrierFor(call);
  const name = { left: 'L', right: 'R' } as const;
  const request = [Buffer.from(`${name[from]}POP`), source as Buffer];
  const reply = await takes[from]({ ...call, session: carrier }, request);
  if (reply === null) return null;
  const item = reply instanceof Bulk ? Buffer.from(reply.text, 'latin1') : (reply as Buffer);
  try {
    await pushes[to](call, [Buffer.from(`${name[to]}PUSH`), target as Buffer, item]);
  } catch (error) {
    carrier.parcels?.pop()?.requeue();
    throw error;
  }
  carrier.confirmParcels(1);
  return item;
}

/** Creates an internal session that holds the unacknowledged pop until the push has succeeded. */
function carrierFor({ ports, session }: Call): Session {
  const carrier = sessionOfPeer(ports);
  carrier.caller = session;
  carrier.db = session.db;
  carrier.r = session.r;
  carrier.w = session.w;
  carrier.user = session.user;
  carrier.parcels = [];
  return carrier;
}
