/** Collects the traffic and the slow logs of all members, and reports this node's to them. */

import { emptyBytes } from '../../base/bytes.ts';
import { andThen } from '../../base/maybe-promise.ts';
import type { Topology } from '../../cluster/membership/topology.ts';
import { peerKinds } from '../../cluster/transport/peer-messages.ts';
import { isTransientError, type Transport } from '../../cluster/transport/transport.ts';
import type { MemberView, Ring } from '../../commands/core/deps.ts';
import type { Dispatcher } from '../../commands/dispatch/dispatcher.ts';
import {
  decodeSlowRequests,
  decodeTraffic,
  encodeSlowRequests,
  encodeTraffic,
  type SlowRequest,
  type TrafficTotals,
} from './activity-messages.ts';
import { localTraffic, summarizeSlowLog } from './local-activity.ts';

/** By member ID. The value is undefined if the member did not reply. */
export type MemberReplies<T> = ReadonlyMap<string, T | undefined>;

export interface RingActivity {
  traffic(): Promise<MemberReplies<TrafficTotals>>;
  slowRequests(): Promise<MemberReplies<readonly SlowRequest[]>>;
}

interface RingActivityDeps {
  readonly transport: Transport;
  readonly topology: Topology;
  readonly coordination: {
    ring(): Ring;
  };
}

const timeoutMs = 1000;

export function createRingActivity(deps: RingActivityDeps, dispatcher: Dispatcher): RingActivity {
  return {
    traffic: registerQuery(deps, {
      kind: peerKinds.traffic,
      readLocal: () => localTraffic(dispatcher),
      encode: encodeTraffic,
      decode: decodeTraffic,
    }),
    slowRequests: registerQuery(deps, {
      kind: peerKinds.slowLog,
      readLocal: () => summarizeSlowLog(dispatcher.diagnostics.slowLog.entries),
      encode: encodeSlowRequests,
      decode: decodeSlowRequests,
    }),
  };
}

interface Query<T> {
  readonly kind: number;
  readLocal(): T;
  encode(value: T): Buffer;
  decode(body: Buffer): T;
}

/** Answers the query for other members, and returns a function that sends it to all of them. */
function registerQuery<T>(
  { transport, topology, coordination }: RingActivityDeps,
  { kind, readLocal, encode, decode }: Query<T>,
): () => Promise<MemberReplies<T>> {
  transport.handle(kind, () => encode(readLocal()));
  const ask = async ({ id, state }: MemberView): Promise<T | undefined> => {
    if (id === topology.selfId) return readLocal();
    if (state === 'down') return undefined;
    try {
      return await andThen(transport.call(id, kind, emptyBytes, timeoutMs), decode);
    } catch (error) {
      if (!isTransientError(error)) throw error;
      return undefined;
    }
  };
  return async () => {
    const { members } = coordination.ring();
    const replies = await Promise.all(members.map(ask));
    return new Map(members.map(({ id }, index) => [id, replies[index]]));
  };
}
