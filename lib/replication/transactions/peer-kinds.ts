/**
 * Transaction message types. Part of the wire format: append only, within 50..59 and 70..79.
 * 52, 70 and 73 are retired.
 */
export const transactionKinds = {
  /** Requests a lease on the given keys. */
  acquireLease: 50,
  /** Releases a lease after the transaction has executed. */
  releaseLease: 51,
  /** Distributes a script that a client has loaded. */
  script: 53,
  /** Requests a script by its SHA1. The response is empty if the script is unknown. */
  fetchScript: 54,
  /** Propagates SCRIPT FLUSH. */
  flushScripts: 55,
  /** Tells the receiver to reload the function libraries that have changed. */
  functions: 56,
  /** Registers the sender's interest in a key that its clients are blocked on. */
  join: 57,
  /** Asks for the receiver's blocked clients, wakes them, or ends their registration. */
  wake: 58,
  /** Removes a registration. */
  leave: 59,
  /** Reports that the given pops were delivered to their clients or requeued. */
  ackPops: 71,
  /** Renews a lease. */
  renewLease: 72,
  /** Transfers an unacknowledged pop to a new owner of its key. */
  handOffPop: 74,
  /** Asks the receiver to pass `ackPops` on to an owner that the sender cannot reach. */
  relayPopAcks: 75,
  /** Adds keys to a lease, unless they are locked. */
  extendLease: 77,
  /** Hides keys from plain reads during a cross-group commit. */
  hideKeys: 78,
  /** Ends `hideKeys`. */
  showKeys: 79,
} as const;
