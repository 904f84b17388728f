/** The settings that control eviction. */

/** In the order in which Redis lists them. */
export const evictionPolicies = [
  ...['volatile-lru', 'volatile-lfu', 'volatile-random', 'volatile-ttl', 'volatile-lrm'],
  ...['allkeys-lru', 'allkeys-lfu', 'allkeys-random', 'allkeys-lrm', 'noeviction'],
] as const;

export interface LfuSettings {
  readonly logFactor: number;
  /** A frequency loses one point for each such period without an access. 0 disables that. */
  readonly decayMs: number;
}

export interface EvictionSettings extends LfuSettings {
  /** 0 means no limit. */
  readonly limitBytes: number;
  /** Which keys go first. Undefined under `noeviction`. */
  readonly order: 'lru' | 'lrm' | 'lfu' | 'random' | 'ttl' | undefined;
  /** True if only keys with a TTL may be evicted. */
  readonly isVolatile: boolean;
  /** About this many keys are examined for each one that is evicted. */
  readonly samples: number;
}

/** The size of a node's data, and what `maxmemory` does about it outside an import. */
export interface DataSize {
  readonly usedBytes: number;
  /** 0 means no limit. */
  readonly limitBytes: number;
  /** False under `noeviction`. */
  readonly evicts: boolean;
  readonly evictedKeys: number;
}

export function parsePolicy(policy: string): Pick<EvictionSettings, 'order' | 'isVolatile'> {
  const [scope, order] = policy.split('-');
  return { order: order as EvictionSettings['order'], isVolatile: scope === 'volatile' };
}
