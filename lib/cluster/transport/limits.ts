/** What links may cost and how long they may be silent. */

/** A dialled address that has not answered in this time is dialled anew: packets are lost. */
export const connectMs = 1000;
/** From the first byte to the end of the handshake. */
export const handshakeMs = 3000;
/** How long a refused side may take to read the reason. */
export const refusedMs = 1000;
/** Accepted links before their handshake is over; one more ends the oldest. */
export const unprovenLinksMax = 1024;

/** Members ping each other more often, so a shorter silence says nothing. */
export const heldMsMin = 250;
/** How often links are checked for silence. */
export const pulseMs = 500;
/** A dialled link that has been silent for so long is pinged. */
export const pingAfterMs = 2000;
/**
 * A link that stays silent for so long is half-open and is closed: its calls would wait for ever.
 * Longer where members may be silent for longer.
 */
export const silenceMsLeast = 5000;

/** A request may come so late after it was sent; older ones are refused (rule: message age). */
export const requestAgeMsMax = 60_000;
/**
 * So long after a message was sent, everything that it has led to is over: a node that accepted it
 * at the last moment may have sent messages of its own.
 */
export const lastEchoMs: number = requestAgeMsMax + 30_000;

/** Bytes of one link that the network has not taken; beyond, calls are `overloaded`. */
export const unsentBytesMax = 64 * 1024 * 1024;
export const unansweredCallsMax = 20_000;
/** Requests of one link that are being handled; beyond, they are refused with BUSY. */
export const handledRequestsMax = 20_000;

/** The precision of deadlines, so that many calls are timed out together. */
export const deadlineStepMs = 10;

/**
 * A link that has held for so long and breaks is dialled again at once; a peer that does not answer
 * within the same time cannot be reached.
 */
export const redialMs = 500;
export const backoffMsMin = 50;
export const backoffMsMax = 1000;
/** By then a node that has begun to listen was dialled by each that looks for it. */
export const dialledMs: number = 2 * backoffMsMax;

/** How often an unchanged complaint is repeated. */
export const complaintPeriodMs = 600_000;
export const complaintsMax = 1000;
