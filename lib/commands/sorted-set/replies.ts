/** Builds Redis replies from sorted set members and scores. */
import type { Element } from '../../model/collections/pages/ordering.ts';
import { decodeScore } from '../../model/collections/scores.ts';
import { Bulk, DoubleReply, PairsReply, type Reply } from '../../redis/resp/reply.ts';
import { mapWithHeartbeats } from '../collections/heartbeat-loops.ts';
import type { CommandContext } from '../core/command.ts';

/** A sorted set member. `value` is its encoded score. */
export type SortedSetMember = Pick<Element, 'name' | 'value'>;

export function scoreReply(value: string | undefined): Reply {
  return value === undefined ? null : new DoubleReply(decodeScore(value));
}

export function memberWithScore({ name, value }: SortedSetMember): readonly [Reply, Reply] {
  return [new Bulk(name), scoreReply(value)];
}

export function membersReply(
  call: CommandContext,
  members: Iterable<SortedSetMember>,
  withScores: boolean,
): Reply {
  return withScores
    ? new PairsReply(mapWithHeartbeats(call, members, memberWithScore))
    : mapWithHeartbeats(call, members, ({ name }) => new Bulk(name));
}
