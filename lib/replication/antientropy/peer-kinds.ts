/**
 * Anti-entropy message types. The numbers are part of the wire format: append only. 1..9 belong to
 * `membership/`, 10..29 to `coordinator/`.
 */
export const antiEntropyKinds = {
  /** Asks which of the given partitions have a different Merkle root. */
  roots: 30,
  /** Asks which Merkle leaves of the given slots differ. */
  leaves: 31,
  /** Requests the keys and hashes of the records in the given leaves. */
  records: 32,
  /** Asks whether the owner holds these dead records in exactly this state. */
  confirm: 33,
  /** Tells the owner to purge the confirmed records, unless they have changed. */
  purge: 34,
  /** Asks in which slots the member has recently held hints or records that it does not own. */
  recentStrays: 35,
  /** Asks whether the owner has the same leaf hashes. */
  confirmLeaves: 36,
  /** Like `recentStrays`, but covers only hints and records that the member holds now. */
  strays: 37,
  /**
   * Requests the keys and hashes of the records in a segment of a leaf, unless the segment matches.
   */
  leafSegment: 38,
  /** Asks for the shares of a counter, and which of them the owner may still extend. */
  shares: 39,
} as const;
