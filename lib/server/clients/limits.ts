/**
 * Per-client limits. Limits that have a directive follow CONFIG SET. The rest are constants, needed
 * because Redis' defaults let a single slow reader or unauthenticated client exhaust memory.
 */

import type { Settings } from '../../commands/settings/settings.ts';
import { noOutputLimit, type OutputLimit, outputLimit } from '../../commands/settings/settings.ts';

/** Maximum number of requests that a connection may start in one time slice. */
export const maxRequestsPerTimeSlice = 128;
/**
 * Length of a connection's time slice. A request count is not enough, because one MSET can cost as
 * much as many GETs.
 */
export const connectionTimeSliceMs = 0.5;
/** Maximum number of pipelined requests that are parsed ahead of execution, for prefetching. */
export const maxReadAheadRequests = 32;
/**
 * Time budget for all connections in one event-loop iteration. Each iteration accepts only one new
 * connection. Committing and replying to the writes takes about twice the budget on top, so 150
 * connections per second are accepted under any load. A budget of 5 ms halves that rate without
 * improving throughput.
 */
export const iterationBudgetMs = 2;

/** Amount of unsent output above which a connection applies backpressure to new requests. */
export const outputPauseBytes = 1024 * 1024;
/** The lower backpressure threshold for unauthenticated clients (CVE-2025-21605). */
export const unauthenticatedOutputPauseBytes = 64 * 1024;
/**
 * Maximum number of pending replies per connection. Further requests stay unread. See
 * `PipelineWindow`.
 */
export const maxPipelineWindow = 1000;
/** Number of pending replies that a new connection is allowed. */
export const initialPipelineWindow = 100;
/** The pipeline window doubles if a full window of requests completes in less than this time. */
export const windowGrowThresholdMs = 250;
/**
 * The pipeline window is halved if a full window of requests takes longer than this. The margin to
 * `request-timeout-ms` (5 s) allows for new load from other clients.
 */
export const windowShrinkThresholdMs = 1000;
/**
 * Maximum total size of the arguments and expected replies of a connection's in-flight requests.
 * See `ByteWindow`.
 */
export const maxInFlightBytes = 16 * 1024 * 1024;
/** The assumed size of a read command's reply until the connection has seen some. */
export const firstReplyEstimateBytes = 1024 * 1024;
/**
 * Reading pauses when more than this much input is buffered behind a request that is waiting to
 * start.
 */
export const inputPauseBytes = 256 * 1024;

/** Time allowed for a client to authenticate when a password is required. */
export const authenticationTimeoutMs = 10_000;
/** A closing connection is dropped if the client reads nothing for this long. */
export const stuckMs = 10_000;
/** Interval at which the timeouts in this file are checked. */
export const sweepPeriodMs = 1000;
/** A gap of more than this between two sweeps means that the process was stalled. */
export const stallThresholdMs = 2 * sweepPeriodMs;

/** The parsed values of the client limit directives, updated on CONFIG SET. */
export class ClientLimits {
  maxBulkBytes = 0;
  maxQueryBytes = 0;
  /** Output buffer limits for normal clients and for subscribers. */
  normalOutput: OutputLimit = noOutputLimit;
  subscriberOutput: OutputLimit = noOutputLimit;
  idleMs = 0;
  closesOnUncertain = false;

  constructor(settings: Settings) {
    const read = () => this.#read(settings);
    for (const name of [
      'proto-max-bulk-len',
      'client-query-buffer-limit',
      'client-output-buffer-limit',
      'timeout',
      'close-on-uncertain',
    ]) {
      settings.onChange(name, read);
    }
    read();
  }

  #read(settings: Settings): void {
    this.maxBulkBytes = settings.number('proto-max-bulk-len');
    this.maxQueryBytes = settings.number('client-query-buffer-limit');
    this.normalOutput = outputLimit(settings, 'normal');
    this.subscriberOutput = outputLimit(settings, 'pubsub');
    this.idleMs = settings.number('timeout') * 1000 || Number.POSITIVE_INFINITY;
    this.closesOnUncertain = settings.number('close-on-uncertain') === 1;
  }
}
