/**
 * The first words of errors that say how the node or the ring is, and what client libraries do on
 * reading them. docs/commands.md is printed from this table.
 *
 * A library that repeats by itself must not do harm. go-redis sends a whole pipeline again if its
 * first answer begins with CLUSTERDOWN, TRYAGAIN, LOADING, READONLY, MASTERDOWN or NOREPLICAS, and
 * redis-py does for LOADING: harmless where the node refuses everything, but here one key may lack
 * its quorum while the INCR behind it counts, and would count again. Nor may a library hide it:
 * phpredis answers `false`, as for a missing key, to what begins with ERR, NOSCRIPT, NOQUORUM,
 * NOGOODSLAVE, WRONGTYPE, BUSYGROUP or NOGROUP. So a refusal that concerns one request begins with
 * a word that no library knows.
 */
export interface ErrorPrefix {
  readonly code: string;
  /** What follows it, as an example. */
  readonly text: string;
  readonly meaning: string;
  /** Which libraries act on it, and how; the others hand it to the application. */
  readonly libraries?: string;
}

export const errorPrefixes: readonly ErrorPrefix[] = [
  {
    code: 'UNAVAILABLE',
    text: 'need 2 replicas, 1 reachable',
    meaning:
      'Refused: it has certainly not happened. Reads answer this when fewer than R nodes know ' +
      'the key; a node that knows nothing of a key is never taken for "missing". On one node: ' +
      'the checksum of the record does not hold.',
  },
  {
    code: 'UNCERTAIN',
    text: 'acknowledged by 1 of 2 replicas',
    meaning:
      'The write was sent, and fewer than W nodes confirmed it in time. It may show up later, or ' +
      'never. On one node: the disk failed during the write.',
  },
  {
    code: 'CROSSSLOT',
    text: 'no node owns all keys of this script ...',
    meaning:
      'Refused in a ring with more members than copies of a key: these keys have to change ' +
      'together, and [no node has all of them](transactions.md#what-holds). Give them one ' +
      '`{hash tag}` in their names.',
  },
  {
    code: 'MISCONF',
    text: '...',
    meaning:
      'Writes are refused because the disk failed or is full; reads go on. The node reopens and ' +
      'checks its storage by itself, and only then accepts writes again.',
  },
  {
    code: 'CLUSTERDOWN',
    text: '...',
    meaning: 'This node refuses every request, or every write, and says why.',
    libraries:
      'go-redis repeats the pipeline; ioredis Cluster and redis-py RedisCluster read the slot ' +
      'map anew and repeat the command.',
  },
  {
    code: 'LOADING',
    text: '...',
    meaning: 'This node is about to serve as a member of the ring that it joins.',
    libraries: 'go-redis and redis-py repeat the pipeline; ioredis waits before it sends.',
  },
  {
    code: 'BADCONTEXT',
    text: '...',
    meaning: 'The context is damaged or of another key; nothing has changed.',
  },
  {
    code: 'TOOMANYSIBLINGS',
    text: '...',
    meaning: 'The key has `sibling-limit` concurrent values; nothing has changed.',
  },
];
