/** What was refused to users of late, for ACL LOG. Pure. Texts have a character for each byte. */
export interface Refused {
  readonly reason: 'command' | 'key' | 'channel' | 'database' | 'auth' | 'tls-cert';
  /** Where it was asked: by itself, in a transaction, or in a script. */
  readonly context: 'toplevel' | 'multi' | 'lua';
  /** The command, key or channel. */
  readonly object: string;
  readonly user: string;
  /** The client that asked last, as CLIENT LIST shows it. */
  readonly client: string;
}

export interface DenialEntry extends Refused {
  readonly count: number;
  readonly atMs: number;
}

/** The same again within this time, among so many newest, is counted in one entry. */
const groupedMs = 60_000;
const groupedEntries = 10;

export class DenialLog {
  #entries: readonly DenialEntry[] = [];

  /** Newest first. */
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
