/** The errors returned to clients when a quorum is not reached (rule: write outcomes). */
import { RedisError } from '../../base/errors.ts';
import type { PeerError } from '../../cluster/transport/transport.ts';

/** Too few replicas are reachable. Nothing was written. */
export function tooFewReplicasError(needed: number, reachable: number): RedisError {
  return new RedisError(`CLUSTERDOWN need ${needed} replicas, ${reachable} reachable`);
}

/** The write was sent but did not reach its quorum. It may have been applied. */
export function uncertainWriteError(acknowledged: number, needed: number): RedisError {
  return new RedisError(`UNCERTAIN acknowledged by ${acknowledged} of ${needed} replicas`);
}

/** A client request was forwarded to a member that did not respond. */
export class NoResponseError extends RedisError {
  /** True if the member may have executed the request. */
  readonly mayHaveExecuted: boolean;

  constructor({ wasSent, message }: PeerError, description: string) {
    super(`${wasSent ? 'UNCERTAIN' : 'CLUSTERDOWN'} ${description}: ${message}`);
    this.mayHaveExecuted = wasSent;
  }
}

/** Thrown by a commit that cannot reach W until a newly joined node is up. */
export const newMemberNotReadyError: RedisError = new RedisError(
  'CLUSTERDOWN a new member has not come up yet',
);
