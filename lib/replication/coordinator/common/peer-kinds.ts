/**
 * Message kinds of coordinators. The numbers are part of the wire format: append only. 1..9 belong
 * to `membership/`, 24, 25, 28 and 29 to `succession/`, 30..39 to `antientropy/`.
 */
export const peerKinds = {
  /** Merges a record into the receiver's. */
  replicate: 10,
  /** Keeps a record as a hint for another node. */
  hint: 11,
  /** Reads the receiver's record of a key. */
  read: 12,
  /** Hands a write over to be coordinated. */
  forward: 13,
  /** Reads the next records of a database. */
  scan: 14,
  /** Counts the receiver's records of a database. */
  count: 15,
  randomKey: 16,
  /** Asks for the highest stamp that the receiver knows. */
  newestStamp: 17,
  flush: 18,
  /** Asks for the receiver's version of a key, and its hints for the key. */
  explain: 19,
  /** Runs a batch of commands of a client. */
  delegate: 20,
  /** Reads the next records of some slots, for a new owner. */
  transfer: 21,
  /** Asks whether the receiver holds exactly these versions of some records. */
  compare: 22,
  /** As `replicate`, for several records. */
  replicateAll: 23,
  /** What does the receiver hold of the elements of this key that the sender does not know? */
  elements: 26,
  /** As `forward`, for several plain SETs. */
  forwardAll: 27,
  /** Asks for the receiver's hashes of some slots. */
  slotHashes: 40,
} as const;
