/**
 * The keyspace of the sequential Redis model: an immutable state between operations, and a mutable
 * view for one operation. The instant at which an operation takes effect is unknown and clocks are
 * inexact, so an expiry time is an interval, during which a command may or may not find the key.
 */
import type { Decide } from './decisions.ts';

/** A collection element, followed by its value (hash field) or score (sorted set member). */
export type Item = readonly string[];

export interface Elements {
  readonly type: 'hash' | 'set' | 'list' | 'zset';
  /** Kept in canonical order, so that equal collections compare equal. */
  readonly items: readonly Item[];
}

/** A string or a collection. */
export type Value = string | Elements;

export interface TimeInterval {
  readonly fromMs: number;
  readonly toMs: number;
}

export interface Entry {
  readonly value: Value;
  /** The interval within which the key expires. */
  readonly deadline?: TimeInterval | undefined;
}

export interface ClockBounds {
  /** Wall-clock time at time 0 of the history. */
  readonly epochMs: number;
  /** Maximum clock skew between two nodes. */
  readonly errorMs: number;
  /** Maximum difference between the nodes' clocks and the true wall-clock time. */
  readonly wallErrorMs: number;
}

export class Keyspace {
  static readonly empty = new Keyspace(new Map(), new Set());
  readonly entries: ReadonlyMap<string, Entry>;
  /** Holds `client key` for each watched key that has not been written since the WATCH. */
  readonly watches: ReadonlySet<string>;
  #text: string | undefined;

  constructor(entries: ReadonlyMap<string, Entry>, watches: ReadonlySet<string>) {
    this.entries = entries;
    this.watches = watches;
  }

  /** A canonical representation: equal keyspaces produce equal strings. */
  get text(): string {
    this.#text ??= [...this.#lines()].sort().join('  ');
    return this.#text;
  }

  *#lines(): Iterable<string> {
    for (const [key, { value, deadline }] of this.entries) {
      const until = deadline && ` until ${deadline.fromMs.toFixed(3)}..${deadline.toMs.toFixed(3)}`;
      yield `${key}=${JSON.stringify(value)}${until ?? ''}`;
    }
    for (const watch of this.watches) yield `client ${watch.replace(' ', ' watches ')}`;
  }
}

/**
 * A copy-on-write view of the keyspace for one operation. As in Redis, time is frozen during it.
 */
export class KeyspaceView {
  readonly #before: Keyspace;
  /** The interval within which the operation took effect. */
  readonly #when: TimeInterval;
  readonly #clocks: ClockBounds;
  readonly decide: Decide;
  /** Remembers whether each expiring key was found, so that repeated lookups agree. */
  readonly #liveness = new Map<string, boolean>();
  #entries: Map<string, Entry> | undefined;
  #watches: Set<string> | undefined;

  constructor(before: Keyspace, when: TimeInterval, clocks: ClockBounds, decide: Decide) {
    this.#before = before;
    this.#when = when;
    this.#clocks = clocks;
    this.decide = decide;
  }

  /** The resulting keyspace, which is the original object if nothing changed. */
  get after(): Keyspace {
    if (this.#entries === undefined && this.#watches === undefined) return this.#before;
    return new Keyspace(
      this.#entries ?? this.#before.entries,
      this.#watches ?? this.#before.watches,
    );
  }

  find(key: string): Entry | undefined {
    const entry = (this.#entries ?? this.#before.entries).get(key);
    if (entry?.deadline === undefined) return entry;
    const isLive = this.#liveness.get(key) ?? !this.#hasExpired(entry.deadline);
    this.#liveness.set(key, isLive);
    return isLive ? entry : undefined;
  }

  put(key: string, value: Value, deadline?: TimeInterval): void {
    this.#entries ??= new Map(this.#before.entries);
    this.#entries.set(key, deadline === undefined ? { value } : { value, deadline });
    this.#liveness.set(key, deadline === undefined || deadline.toMs > this.#when.fromMs);
    this.#touch(key);
  }

  /** Returns false if the key does not exist. */
  remove(key: string): boolean {
    if (this.find(key) === undefined) return false;
    this.#entries ??= new Map(this.#before.entries);
    this.#entries.delete(key);
    this.#touch(key);
    return true;
  }

  watch(client: number, key: string): void {
    this.#watches ??= new Set(this.#before.watches);
    this.#watches.add(`${client} ${key}`);
  }

  /** Removes a watch. Returns true if the key has not been written since the WATCH. */
  unwatch(client: number, key: string): boolean {
    this.#watches ??= new Set(this.#before.watches);
    return this.#watches.delete(`${client} ${key}`);
  }

  /** Returns the interval that contains the instant `ms` milliseconds from now. */
  fromNow(ms: number): TimeInterval {
    const { errorMs } = this.#clocks;
    return { fromMs: this.#when.fromMs + ms - errorMs, toMs: this.#when.toMs + ms + errorMs };
  }

  /** Converts a wall-clock time to an interval of history time. */
  fromWallClock(wallMs: number): TimeInterval {
    const { epochMs, wallErrorMs } = this.#clocks;
    return { fromMs: wallMs - epochMs - wallErrorMs, toMs: wallMs - epochMs + wallErrorMs };
  }

  /** Returns bounds on the time remaining until the given interval. */
  until({ fromMs, toMs }: TimeInterval): TimeInterval {
    return { fromMs: fromMs - this.#when.toMs, toMs: toMs - this.#when.fromMs };
  }

  /** Converts an interval of history time to wall-clock time. */
  toWallClock({ fromMs, toMs }: TimeInterval): TimeInterval {
    const { epochMs, wallErrorMs } = this.#clocks;
    return { fromMs: fromMs + epochMs - wallErrorMs, toMs: toMs + epochMs + wallErrorMs };
  }

  #hasExpired({ fromMs, toMs }: TimeInterval): boolean {
    if (this.#when.toMs < fromMs) return false;
    return this.#when.fromMs > toMs || this.decide();
  }

  #touch(key: string): void {
    const watches = this.#watches ?? this.#before.watches;
    const broken = [...watches].filter((watch) => watch.endsWith(` ${key}`));
    if (broken.length === 0) return;
    this.#watches = new Set(watches);
    for (const watch of broken) this.#watches.delete(watch);
  }
}
