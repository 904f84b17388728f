/** The command layer's interface to the configuration. */

/** The current directive values, as read by CONFIG GET and changed by CONFIG SET. */
export interface Settings {
  /** Returns the value as CONFIG GET shows it. The directive must exist. */
  text(name: string): string;
  /** The value of a numeric, size or yes/no (1/0) directive. */
  number(name: string): number;
  /** Returns all name-value pairs, which CONFIG GET filters by pattern. */
  all(): readonly (readonly [string, string])[];
  /** Applies all pairs or none. Throws a RedisError with the same text as Redis. */
  set(pairs: readonly (readonly [string, string])[]): void;
  /**
   * Runs the checks that are too slow for `set`, such as a TLS handshake, and fails as `set` does.
   * Returns undefined if the directives have none.
   */
  tryOut?(pairs: readonly (readonly [string, string])[]): Promise<void> | undefined;
  onChange(name: string, listener: () => void): void;
  /**
   * Writes the current settings to the configuration file, with a `user` line for each of `users`.
   * Returns the changed directives that it skipped because an environment variable or a value file
   * sets them. Throws a RedisError on failure.
   */
  rewrite(users: readonly string[], defaultUser: string): readonly string[];
}

/** True if the node presents itself to clients as part of a Redis Cluster. */
export function isClusterEnabled({ settings }: { readonly settings: Settings }): boolean {
  return settings.number('cluster-enabled') === 1;
}

// Reads `client-output-buffer-limit` for one class of clients.

/** Limits on a client's output buffer. Infinity means no limit. */
export interface OutputLimit {
  readonly hardBytes: number;
  readonly softBytes: number;
  /** How long the soft limit may be exceeded. */
  readonly softMs: number;
}

export const noOutputLimit: OutputLimit = {
  hardBytes: Number.POSITIVE_INFINITY,
  softBytes: Number.POSITIVE_INFINITY,
  softMs: 0,
};

/** The directive has four words per class: name, hard limit, soft limit and seconds. */
export function outputLimit(settings: Settings, clientClass: 'normal' | 'pubsub'): OutputLimit {
  const words = settings.text('client-output-buffer-limit').split(' ');
  const at = words.indexOf(clientClass);
  if (at < 0) return noOutputLimit;
  const [hard, soft, seconds] = words.slice(at + 1);
  return {
    hardBytes: Number(hard) || noOutputLimit.hardBytes,
    softBytes: Number(soft) || noOutputLimit.softBytes,
    softMs: Number(seconds) * 1000,
  };
}
