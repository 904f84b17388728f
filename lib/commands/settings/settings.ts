/** The configuration as commands see it. */

/** The directives in force; CONFIG GET and SET. */
export interface Settings {
  /** Current value as text, as CONFIG GET shows it; asserts that the name is known. */
  text(name: string): string;
  /** The value of a numeric, size or yes/no (1/0) directive. */
  number(name: string): number;
  /** Every (name, value); CONFIG GET picks by glob pattern. */
  all(): readonly (readonly [string, string])[];
  /** All or nothing; throws a RedisError with Redis' text. */
  set(pairs: readonly (readonly [string, string])[]): void;
  onChange(name: string, listener: () => void): void;
  /**
   * Makes the configuration file say what is in force, with a `user` line for each of these; throws
   * a RedisError.
   */
  rewrite(users: readonly string[], defaultUser: string): void;
}

/** Whether the node shows itself as a Redis Cluster. */
export function isCluster({ settings }: { readonly settings: Settings }): boolean {
  return settings.number('cluster-enabled') === 1;
}

// Reads `client-output-buffer-limit` for one class of clients.

/** Limits on the bytes that wait for a client. Infinity means no limit. */
export interface OutputLimit {
  readonly hardBytes: number;
  readonly softBytes: number;
  /** How long the soft limit may be exceeded. */
  readonly softMs: number;
}

export const noLimit: OutputLimit = {
  hardBytes: Number.POSITIVE_INFINITY,
  softBytes: Number.POSITIVE_INFINITY,
  softMs: 0,
};

/** The directive has four words per class: name, hard limit, soft limit and seconds. */
export function outputLimit(settings: Settings, clientClass: 'normal' | 'pubsub'): OutputLimit {
  const words = settings.text('client-output-buffer-limit').split(' ');
  const at = words.indexOf(clientClass);
  if (at < 0) return noLimit;
  const [hard, soft, seconds] = words.slice(at + 1);
  return {
    hardBytes: Number(hard) || noLimit.hardBytes,
    softBytes: Number(soft) || noLimit.softBytes,
    softMs: Number(seconds) * 1000,
  };
}
