/** The in-memory log of recent access denials, for ACL LOG. Strings are latin1. */
export interface DeniedAccess {
  readonly reason: 'command' | 'key' | 'channel' | 'database' | 'auth' | 'tls-cert';
  /** Whether the command was issued directly, in a transaction or from a script. */
  readonly context: 'toplevel' | 'multi' | 'lua';
  /** The command, key or channel that was denied. */
  readonly object: string;
  readonly user: string;
  /** The most recently denied client, in CLIENT LIST format. */
  readonly client: string;
}

export interface DenialEntry extends DeniedAccess {
  readonly count: number;
  readonly atMs: number;
  readonly id: number;
  readonly createdAtMs: number;
}

/**
 * A repeated denial is merged into a matching entry that is at most this old and among the
 * `maxGroupingEntries` newest.
 */
const groupingWindowMs = 60_000;
const maxGroupingEntries = 10;

export class DenialLog {
  #entries: readonly DenialEntry[] = [];
  #nextId = 0;

  /** The log entries, newest first. */
  get entries(): readonly DenialEntry[] {
    return this.#entries;
  }

  record(denial: DeniedAccess, atMs: number, maxEntries: number): void {
    const existing = this.#entries
      .slice(0, maxGroupingEntries)
      .find((entry) => atMs - entry.atMs <= groupingWindowMs && isSame(entry, denial));
    const others = this.#entries.filter((entry) => entry !== existing);
    const count = 1 + (existing?.count ?? 0);
    const { id, createdAtMs } = existing ?? { id: this.#nextId++, createdAtMs: atMs };
    this.#entries = [{ ...denial, count, atMs, id, createdAtMs }, ...others].slice(0, maxEntries);
  }

  reset(): void {
    this.#entries = [];
  }
}

function isSame(one: DeniedAccess, other: DeniedAccess): boolean {
  return (['reason', 'context', 'object', 'user'] as const).every(
    (field) => one[field] === other[field],
  );
}
