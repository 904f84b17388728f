/** Names a request, so that a retry can find out whether it has been committed (rule: receipts). */

export interface RequestId {
  /** The boot nonce of the client's node, or 0 for a receipt that stands for a whole proposal. */
  readonly origin: number;
  readonly sequence: number;
}

export interface RequestIdentity extends RequestId {
  /** The number of earlier attempts that may have been committed. */
  readonly attempt: number;
  /** Set on the executing node; see `WriteRequest.followsBy`. */
  readonly followsBy?: number | undefined;
  /** A lower bound on the time of the first attempt, on this node's monotonic clock. */
  readonly sentAtMs: number;
  /** The oldest active layout at that time. Receipts do not move with their partitions. */
  readonly layout: number;
}

export function requestIdText({ origin, sequence }: RequestId): string {
  return `${origin}:${sequence}`;
}

/** Carries the stored result of a forwarded request to the code that sends its reply. */
export class CommittedEarlier extends Error {
  readonly result: Buffer;

  constructor(result: Buffer) {
    super('an earlier attempt of the request was committed');
    this.result = result;
  }
}
