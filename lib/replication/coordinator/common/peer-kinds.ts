/**
 * Coordinator message types. The numbers are part of the wire format: append only. 1..9 belong to
 * `membership/`; 24, 25, 28 and 29 to `leadership/`; 30..39 to `antientropy/`.
 * 13, 20, 23 and 27 are retired.
 */
export const coordinatorKinds = {
  /** Merges a record into the receiver's replica. */
  replicate: 10,
  /** Stores a record as a hint for another node. */
  hint: 11,
  /** Reads the receiver's record of a key. */
  read: 12,
  /** Reads the next records of a database. */
  scan: 14,
  /** Counts the receiver's records of a database. */
  count: 15,
  randomKey: 16,
  /** Requests the highest timestamp that the receiver has seen. */
  newestTimestamp: 17,
  flush: 18,
  /** Asks for the receiver's version of a key, and its hints for the key. */
  explain: 19,
  /** Reads the next page of records in a slot range, to bootstrap a new owner. */
  transfer: 21,
  /** Asks whether the receiver holds exactly these versions of some records. */
  compare: 22,
  /** Requests the elements of a collection that the sender may be missing. */
  elements: 26,
  /** Requests the receiver's Merkle hashes for a set of slots. */
  slotHashes: 40,
  /** Like `hint`, for a record of a sloppy write, which must not count toward R. */
  partialHint: 41,
} as const;
