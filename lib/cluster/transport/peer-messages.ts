/**
 * All requests that nodes send to each other. Their numbers are part of the wire format, and are
 * never changed or reused. 13, 20, 23, 27, 52, 70 and 73 are retired, and the transport reserves
 * those above 200 (peer-frames.ts).
 */

/**
 * The check that a request must pass before it reaches its handler.
 *
 *   open        none: it forms a ring, or finishes work that a former member has started
 *   member      the sender is a member of the ring
 *   replica     in addition, the two nodes have no conflicting layouts
 *   read        in addition, this node may serve its data
 *   keep        as `replica`, and this node may store copies
 *   coordinate  as `replica`, and this node may execute writes
 */
export type PeerAccess = 'open' | 'member' | 'replica' | 'read' | 'keep' | 'coordinate';

export interface PeerMessageType {
  readonly kind: number;
  readonly access: PeerAccess;
  /** True if clients depend on the two nodes, which then monitor each other closely. */
  readonly isForeground: boolean;
  /** True if the handler needs a precise `PeerRequest.ageMs`. */
  readonly isTimed: boolean;
}

function foreground(kind: number, access: PeerAccess): PeerMessageType {
  return { kind, access, isForeground: true, isTimed: false };
}

function timed(kind: number, access: PeerAccess): PeerMessageType {
  return { kind, access, isForeground: true, isTimed: true };
}

function background(kind: number, access: PeerAccess): PeerMessageType {
  return { kind, access, isForeground: false, isTimed: false };
}

export const peerMessages = {
  // Membership and gossip

  /** Proves that the sender is alive, and carries its state. The reply has the same format. */
  ping: background(1, 'member'),
  /** Carries the sender's introduction. The reply is the receiver's. */
  introduce: background(2, 'open'),
  /** Offers a ring to a member, which replies once it has persisted the ring. */
  offerRing: background(3, 'open'),
  /** Sends a boot nonce. The reply is the sender's previous nonce, as the receiver remembers it. */
  recallNonce: background(4, 'member'),
  /** Carries a digest of the member table and rumours, or a step of a table sync. */
  gossip: background(5, 'member'),
  /** Asks the receiver to probe a member that the sender cannot reach. */
  relayProbe: background(6, 'member'),
  /** A Paxos message for the next layout: prepare, accept or decided. */
  layoutBallot: background(7, 'member'),
  /** Fetches the receiver's active layouts. */
  fetchLayouts: background(8, 'member'),
  /** Asks the receiver to admit a node to the ring. */
  joinRing: background(9, 'open'),
  /** Exchanges addresses between nodes without a ring, and proposes a new ring. */
  discover: background(90, 'open'),

  // Leadership

  /** The sender is acquiring leadership. The reply confirms that no substitute has writes in flight. */
  acquireLeadership: background(24, 'open'),
  /** The sender has stepped down as coordinator. */
  stepDown: background(25, 'open'),
  /** The sender is shutting down. The reply confirms that no requests to it are outstanding. */
  shutdown: background(28, 'open'),
  /** Reports a lost link to a member. The receiver replies once it has received that member's last messages. */
  peerLost: background(29, 'open'),

  // Writes

  /** Client requests for the receiver to execute (forward-messages.ts). */
  forward: timed(80, 'coordinate'),
  /** Executed transactions for the receiver to store (commit-messages.ts). */
  commit: foreground(82, 'keep'),
  /** Merges one record into the receiver's replica. */
  replicate: foreground(10, 'keep'),
  /** Stores a record as a hint for another node. */
  hint: foreground(11, 'keep'),
  /** Like `hint`, for a record of a sloppy write, which must not count toward R. */
  partialHint: foreground(41, 'keep'),
  /** Requests the highest timestamp that the receiver has seen. */
  newestTimestamp: foreground(17, 'read'),
  /** Flushes databases up to a timestamp. */
  flush: foreground(18, 'keep'),
  /** A request to an acceptor (ordered-messages.ts). Its operation determines any further check. */
  consensus: timed(85, 'replica'),
  /** Asks whether the receiver hears another member (failover.ts). */
  hears: foreground(86, 'open'),
  /** Asks the receiver to send all copies of its writes at once for a while (spare-copies.ts). */
  expedite: background(87, 'member'),

  // Leases and cross-group transactions

  /** Requests a lease on the given keys. */
  acquireLease: foreground(50, 'coordinate'),
  /** Adds keys to a lease, unless they are locked. */
  extendLease: foreground(77, 'coordinate'),
  renewLease: foreground(72, 'open'),
  releaseLease: foreground(51, 'open'),
  /** Operations of a transaction for the receiver to execute (participant-messages.ts). */
  executeLogs: foreground(83, 'coordinate'),
  /** Hides keys from plain reads during a cross-group commit. */
  hideKeys: foreground(78, 'keep'),
  /** Ends `hideKeys`. */
  showKeys: foreground(79, 'open'),

  // Reads

  /** Reads the receiver's record of a key. */
  read: foreground(12, 'read'),
  /** Asks whether the receiver holds exactly these versions of some records. */
  compare: foreground(22, 'read'),
  /** Asks whether the receiver's Merkle leaves equal the sender's (leaf-checks.ts). */
  checkLeaves: foreground(81, 'read'),
  /** Requests the elements of a collection that the sender may be missing. */
  elements: foreground(26, 'read'),
  /** Reads the next records of a database. */
  scan: foreground(14, 'read'),
  /** Like `scan`, for the live keys that have a prefix. */
  scanLive: foreground(43, 'read'),
  /** Counts the receiver's records of a database. */
  count: foreground(15, 'read'),
  randomKey: foreground(16, 'read'),
  /** Asks where the receiver stores keys of a Redis Cluster slot (cluster-slots.ts). */
  displacedKeys: foreground(42, 'read'),
  /** Asks for the receiver's version of a key, and its hints for the key. */
  explain: foreground(19, 'read'),
  /** Requests the receiver's Merkle hashes for a set of slots. */
  slotHashes: foreground(40, 'read'),

  // Blocked clients and unacknowledged pops

  /** Registers the sender's interest in a key that its clients are blocked on. */
  joinWait: foreground(57, 'read'),
  /** Asks for the receiver's blocked clients, wakes them, or ends their registration. */
  wake: foreground(58, 'open'),
  /** Removes a registration. */
  leaveWait: foreground(59, 'open'),
  /** Reports that the given pops were delivered to their clients or requeued. */
  ackPops: foreground(71, 'keep'),
  /** Transfers an unacknowledged pop to a new owner of its key. */
  handOffPop: foreground(74, 'keep'),
  /** Asks the receiver to pass `ackPops` on to an owner that the sender cannot reach. */
  relayPopAcks: foreground(75, 'keep'),

  // Scripts and pub/sub

  /** Distributes a script that a client has loaded. */
  script: background(53, 'read'),
  /** Requests a script by its SHA1. The response is empty if the script is unknown. */
  fetchScript: foreground(54, 'read'),
  /** Propagates SCRIPT FLUSH. */
  flushScripts: background(55, 'read'),
  /** Tells the receiver to reload the function libraries that have changed. */
  functions: background(56, 'read'),
  /** Propagates SCRIPT KILL or FUNCTION KILL. The reply encodes a `KillOutcome`. */
  killScript: background(62, 'member'),
  /** Reports the sender's subscriber count for each listed channel. */
  subscriptions: background(60, 'member'),
  /** Delivers published messages to the receiver's subscribers. */
  publish: foreground(61, 'member'),

  // Partition transfers, anti-entropy and tombstone reaping

  /** Reads a page of a slot range for a new owner, which the receiver may not know of yet. */
  transfer: background(21, 'open'),
  /** Asks which of the given partitions have a different Merkle root. */
  roots: background(30, 'read'),
  /** Asks which Merkle leaves of the given slots differ. */
  leaves: background(31, 'read'),
  /** Requests the keys and hashes of the records in the given leaves. */
  leafRecords: background(32, 'read'),
  /** Like `leafRecords` for a segment of a leaf, unless the segment matches. */
  leafSegment: background(38, 'read'),
  /** Asks whether the owner holds these dead records in exactly this state. */
  confirmDead: background(33, 'read'),
  /** Asks whether the owner has the same leaf hashes. */
  confirmLeaves: background(36, 'read'),
  /** Tells the owner to purge the confirmed records, unless they have changed. */
  purge: background(34, 'read'),
  /** Asks in which slots the member holds hints or records that it does not own. */
  strays: background(37, 'read'),
  /** Like `strays`, but also covers those that the member has held recently. */
  recentStrays: background(35, 'read'),
  /** Asks for the shares of a counter, and which of them the owner may still extend. */
  counterShares: background(39, 'read'),

  // Regions

  /** Exchanges the state of the links to other regions (member-messages.ts). */
  regionStatus: background(115, 'member'),
  /** Requests from another region, forwarded by a gateway to the coordinator (record-messages.ts). */
  regionRecords: background(116, 'keep'),
  regionOffer: background(117, 'read'),
  regionSlots: background(118, 'read'),
  regionRange: background(119, 'read'),

  // Operations

  /** Exchanges the state of a live import. */
  importState: background(91, 'member'),
  /** Exchanges two nodes' `SentinelStatus`. A node without a Sentinel port replies with no bytes. */
  sentinelStatus: foreground(94, 'member'),
  /** Requests the receiver's `NodeVitals`. */
  vitals: background(100, 'member'),
  /** Compares or sends the ring-wide users. */
  users: background(105, 'member'),
  /** Requests the receiver's request counters and latency histogram. */
  traffic: background(111, 'member'),
  /** Requests the newest entries of the receiver's slow log. */
  slowLog: background(112, 'member'),
  /** Reports the sender's memory pressure, and accesses to keys that the receiver owns. */
  keyUsage: background(113, 'member'),
  /** A step in taking or reading a snapshot of the ring (snapshot-messages.ts). */
  snapshot: background(114, 'member'),
} as const;

export type PeerMessageName = keyof typeof peerMessages;

/** The number of each message. */
export const peerKinds = Object.fromEntries(
  Object.entries(peerMessages).map(([name, { kind }]) => [name, kind]),
) as { readonly [Name in PeerMessageName]: number };

const typesByKind: (PeerMessageType | undefined)[] = [];
for (const type of Object.values(peerMessages)) typesByKind[type.kind] = type;

export function peerMessageOf(kind: number): PeerMessageType | undefined {
  return typesByKind[kind];
}
