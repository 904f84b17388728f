/**
 * Limits the bytes that the unanswered requests of one connection may hold. Each request reserves
 * the size of its arguments plus the expected size of its reply, which is predicted from recent
 * replies to the same command. One request can always start, however large it is.
 */
import { firstReplyEstimateBytes, maxInFlightBytes } from './limits.ts';

/** An estimate rises at once with a large reply, and falls by this factor with a smaller one. */
const decay = 15 / 16;

export interface ReplyEstimate {
  bytes: number;
}

interface Reservation {
  reservedBytes: number;
  estimate: ReplyEstimate | undefined;
}

/** Undefined for a command that is not in the table. */
type Command = { readonly writes: boolean } | undefined;

export class ByteWindow {
  #bytes = 0;
  readonly #estimates = new Map<Command, ReplyEstimate>();

  hasRoom(): boolean {
    return this.#bytes < maxInFlightBytes;
  }

  reserve(reservation: Reservation, command: Command, args: readonly Buffer[]): void {
    let estimate = this.#estimates.get(command);
    if (estimate === undefined) {
      estimate = { bytes: command?.writes === false ? firstReplyEstimateBytes : 0 };
      this.#estimates.set(command, estimate);
    }
    let { bytes } = estimate;
    for (const argument of args) bytes += argument.length;
    reservation.estimate = estimate;
    reservation.reservedBytes = bytes;
    this.#bytes += bytes;
  }

  release({ estimate, reservedBytes }: Reservation, replyBytes: number): void {
    this.#bytes -= reservedBytes;
    if (estimate === undefined) return;
    estimate.bytes = Math.max(replyBytes, Math.floor(estimate.bytes * decay));
  }
}
