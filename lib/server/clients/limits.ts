/**
 * Limits for one client. Those with a directive follow CONFIG SET. The others are fixed here,
 * because with Redis' defaults one slow reader, or one client without a password, can fill the
 * memory.
 */

import type { Settings } from '../../commands/settings/settings.ts';
import { noLimit, type OutputLimit, outputLimit } from '../../commands/settings/settings.ts';

/** How many requests a connection may start in one turn of the event loop. */
export const requestsPerTurnMax = 128;
/** How long a connection may start requests in one turn: an MSET costs as much as many GETs. */
export const turnMs = 0.5;
/** How many requests of a connection are parsed before the first of them runs. */
export const requestsAheadMax = 32;
/**
 * How long the turns of all connections may take in one iteration of the event loop, which accepts
 * one new connection. The disk and the replies of as many writes take twice as long again, so 150
 * connections a second are accepted under any load. (With 5 ms it is half of that, without more
 * throughput.)
 */
export const iterationMs = 2;

/** A connection with so much unsent output starts no requests and reads no input. */
export const outputPauseBytes = 1024 * 1024;
/** The same for a client that has not authenticated (CVE-2025-21605). */
export const strangerOutputPauseBytes = 64 * 1024;
/** How many replies may be pending; further requests wait unread. See `PipelineWindow`. */
export const placesMax = 1000;
/** So many to begin with. */
export const firstPlaces = 100;
/** Where all of them are answered sooner, there may be twice as many. */
export const promptMs = 250;
/** Where that takes longer, half as many: `request-timeout-ms` is 5 s, and other clients come. */
export const leisurelyMs = 1000;
/** The arguments and expected replies of a connection's unanswered requests. See `ByteWindow`. */
export const inFlightBytesMax = 16 * 1024 * 1024;
/** The assumed size of a read command's reply until the connection has seen some. */
export const firstReplyEstimateBytes = 1024 * 1024;
/** How much input may wait behind a request that waits for its turn. */
export const inputPauseBytes = 256 * 1024;

/** How long a client may take to authenticate, if there is a password. */
export const authenticationMs = 10_000;
/** A closing connection is cut if the client reads nothing for so long. */
export const stuckMs = 10_000;
/** How often the time limits in this file are checked. */
export const sweepPeriodMs = 1000;
/** A process that has not looked for so long has stood still. */
export const standstillMs = 2 * sweepPeriodMs;

/** The limits set by directives, as numbers; always the current values. */
export class ClientLimits {
  bulkBytesMax = 0;
  queryBytesMax = 0;
  /** The limits of replies, and of messages to subscribers. */
  normalOutput: OutputLimit = noLimit;
  subscriberOutput: OutputLimit = noLimit;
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
    this.bulkBytesMax = settings.number('proto-max-bulk-len');
    this.queryBytesMax = settings.number('client-query-buffer-limit');
    this.normalOutput = outputLimit(settings, 'normal');
    this.subscriberOutput = outputLimit(settings, 'pubsub');
    this.idleMs = settings.number('timeout') * 1000 || Number.POSITIVE_INFINITY;
    this.closesOnUncertain = settings.number('close-on-uncertain') === 1;
  }
}
