/**
 * Error prefixes that report the state of the node or ring, and how client libraries react to them.
 * The manual's table of errors is generated from this list.
 *
 * Automatic retries must be safe. go-redis resends a whole pipeline if its first reply starts with
 * CLUSTERDOWN, TRYAGAIN, LOADING, READONLY, MASTERDOWN or NOREPLICAS, and redis-py does so for
 * LOADING. That is harmless if the node rejects everything. Here, however, one key may lack a
 * quorum while the following INCR succeeds, and a retry would apply the INCR twice.
 *
 * Errors must not be hidden either. phpredis returns `false`, as for a missing key, for ERR,
 * NOSCRIPT, NOQUORUM, NOGOODSLAVE, WRONGTYPE, BUSYGROUP and NOGROUP. An error that affects a single
 * request therefore uses a prefix that no library recognizes.
 */
export interface ErrorPrefix {
  readonly code: string;
  /** An example of the text after the prefix. */
  readonly text: string;
  readonly meaning: string;
  /**
   * Which client libraries handle the prefix, and how. The others pass the error to the
   * application.
   */
  readonly libraries?: string;
}

export const errorPrefixes: readonly ErrorPrefix[] = [
  {
    code: 'UNAVAILABLE',
    text: 'need 2 replicas, 1 reachable',
    meaning:
      'The request was rejected and had no effect. A read fails this way when fewer than R ' +
      'nodes can answer for the key; a node without information about a key never counts ' +
      'as reporting it missing. On a single node, the record failed its checksum.',
  },
  {
    code: 'UNCERTAIN',
    text: 'acknowledged by 1 of 2 replicas',
    meaning:
      'The write was sent, but fewer than W nodes acknowledged it in time. It may or may ' +
      'not take effect. On a single node, the disk failed during the write. For ' +
      '[`SCRIPT KILL`](../developing/transactions.md#time-limit), a member has not answered.',
  },
  {
    code: 'CROSSSLOT',
    text: 'no reachable node owns all keys of this transaction or script ...',
    meaning:
      'A transaction needed keys with other owners while it could not run ' +
      '[across groups](../developing/transactions.md). Nothing was written.',
  },
  {
    code: 'MISCONF',
    text: '...',
    meaning:
      'Writes are rejected because the disk has failed or is full; reads are still served. ' +
      'The node accepts writes again after it has automatically reopened and checked its ' +
      'storage.',
  },
  {
    code: 'CLUSTERDOWN',
    text: '...',
    meaning: 'This node rejects all requests or all writes. The message gives the reason.',
    libraries:
      'go-redis retries the pipeline; ioredis Cluster and redis-py RedisCluster reload the ' +
      'slot map and retry the command.',
  },
  {
    code: 'LOADING',
    text: '...',
    meaning: 'This node is joining a ring, or its new region is still receiving data.',
    libraries: 'go-redis and redis-py retry the pipeline; ioredis waits before sending.',
  },
  {
    code: 'READONLY',
    text: '...',
    meaning:
      'The ring is following a Redis server, and rejects all writes until `REPLICAOF NO ONE`.',
    libraries: 'go-redis retries the pipeline; Sentinel clients look up the master again.',
  },
  {
    code: 'BADCONTEXT',
    text: '...',
    meaning: 'The context is malformed or belongs to another key. Nothing was written.',
  },
  {
    code: 'TOOMANYSIBLINGS',
    text: '...',
    meaning: 'The key already has `sibling-limit` concurrent values. Nothing was written.',
  },
];
