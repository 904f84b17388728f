/** The counts of client operations in INFO, since the start or CONFIG RESETSTAT. */
export class OperationCounts {
  reads = 0;
  writes = 0;
  /** For lack of replicas; of writes, those that have certainly not happened. */
  readFailures = 0;
  writeFailures = 0;
  /** Writes that failed after something may have happened. */
  writesUncertain = 0;
  /** Writes acknowledged with the help of a hint. */
  writesSloppy = 0;
  /** Operations that another node coordinated. */
  forwards = 0;
  /** Plain writes with a second round, because a replica held a winner that they had not seen. */
  secondRounds = 0;
  /** Taken for a client that may not have got them, and put back (replication/transactions/parcels.ts). */
  elementsReturned = 0;
  readRepairs = 0;
  hintsDelivered = 0;
  /** The counts of anti-entropy (replication/antientropy/sync-ports.ts); never reset. */
  readonly sync = { exchanges: 0, recordsSent: 0, recordsRepaired: 0 };
  /** Repairs under way now; never reset. */
  repairsUnderWay = 0;

  reset(): void {
    this.reads = 0;
    this.writes = 0;
    this.readFailures = 0;
    this.writeFailures = 0;
    this.writesUncertain = 0;
    this.writesSloppy = 0;
    this.forwards = 0;
    this.secondRounds = 0;
    this.elementsReturned = 0;
    this.readRepairs = 0;
    this.hintsDelivered = 0;
  }
}
