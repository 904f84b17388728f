/** Builds Redis replies from sorted set members and scores. */
import type { Element } from '../../model/collections/ordering.ts';
import { decodeScore } from '../../model/collections/scores.ts';
import { Bulk, DoubleReply, PairsReply, type Reply } from '../../redis/resp/reply.ts';
import { mapPaced } from '../collections/pacing.ts';
import type { Call } from '../core/command.ts';

/** A sorted set member. `value` is its encoded score. */
export type Member = Pick<Element, 'name' | 'value'>;

export function scoreReply(value: string | undefined): Reply {
  return value === undefined ? null : new DoubleReply(decodeScore(value));
}

export function memberWithScore({ name, value }: Member): readonly [Reply, Reply] {
  return [new Bulk(name), scoreReply(value)];
}

export function membersReply(call: Call, members: Iterable<Member>, withScores: boolean): Reply {
  return withScores
    ? new PairsReply(mapPaced(call, members, memberWithScore))
    : mapPaced(call, members, ({ name }) => new Bulk(name));
}
