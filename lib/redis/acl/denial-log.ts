/** The in-memory log of recent access denials, for ACL LOG. Strings are latin1. */
export interface Refused {
  readonly reason: 'command' | 'key' | 'channel' | 'database' | 'auth' | 'tls-cert';
  /** Whether the command was issued directly, in a transaction or from a script. */
  readonly context: 'toplevel' | 'multi' | 'lua';
  /** The command, key or channel that was denied. */
  readonly object: string;
  readonly user: string;
  /** The most recently denied client, in CLIENT LIST format. */
  readonly client: string;
}

export interface DenialEntry extends Refused {
  readonly count: number;
  readonly atMs: number;
}

/**
 * A repeated denial is merged into a matching entry that is at most this old and among the
 * `maxGroupingEntries` newest.
 */
const groupedMs = 60_000;
const groupedEntries = 10;

export class DenialLog {
  #entries: readonly DenialEntry[] = [];

  /** The log entries, newest first. */
  get entries(): readonly DenialEntry[] {
    return this.#entries;
  }

  note(refused: Refused, atMs: number, entriesMax: number): void {
    const known = this.#entries
      .slice(0, groupedEntries)
      .find((entry) => atMs - entry.atMs <= groupedMs && isSame(entry, refused));
    const others = this.#entries.filter((entry) => entry !== known);
    const count = 1 + (known?.count ?? 0);
    this.#entries = [{ ...refused, count, atMs }, ...others].slice(0, entriesMax);
  }

  reset(): void {
    this.#entries = [];
  }
}

function isSame(one: Refused, other: Refused): boolean {
  return (['reason', 'context', 'object', 'user'] as const).every(
    (field) => one[field] === other[field],
  );
}
