/** What a client is told when too few nodes have answered (rule: honest answers). */
import { RedisError } from '../../../base/errors.ts';
import type { PeerError } from '../../../cluster/transport/transport.ts';

/** Nothing has happened, and not enough nodes are there for it. */
export function tooFew(needed: number, reachable: number): RedisError {
  return new RedisError(`CLUSTERDOWN need ${needed} replicas, ${reachable} reachable`);
}

/** A write was sent, and may have happened. */
export function uncertain(acknowledged: number, needed: number): RedisError {
  return new RedisError(`UNCERTAIN acknowledged by ${acknowledged} of ${needed} replicas`);
}

/** What was sent to a member for a client, and got no answer. */
export class Unanswered extends RedisError {
  /** Whether the member may have run it. */
  readonly mayHaveHappened: boolean;

  constructor({ wasSent, message }: PeerError, what: string) {
    super(`${wasSent ? 'UNCERTAIN' : 'CLUSTERDOWN'} ${what}: ${message}`);
    this.mayHaveHappened = wasSent;
  }
}
