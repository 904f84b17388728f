/**
 * A stream consumer group. Each entry is delivered to one consumer and stays pending until it is
 * acknowledged. Pending entries are indexed by ID, both per group and per consumer.
 */
import { fromMapKey } from '../../base/bytes.ts';
import { RedisError } from '../../base/errors.ts';
import type { Stream } from './stream.ts';
import {
  consumersOf,
  consumerValue,
  type GroupState,
  groupName,
  groups,
  groupValue,
  type Pending,
  pendingOf,
  pendingOfConsumer,
  pendingValue,
  readConsumer,
  readGroup,
  readPending,
  restOf,
} from './stream-elements.ts';
import { lowestId, type StreamId } from './stream-id.ts';

export interface Consumer {
  readonly name: string;
  readonly seenAtMs: number;
}

/**
 * Minimum interval between updates of a consumer's seen time. It saves busy consumers a write per
 * call.
 */
const seenStepMs = 100;

/** Returns undefined if the group does not exist. */
export function groupOf(stream: Stream, name: string): ConsumerGroup | undefined {
  return stream.elements.has(groupName(name)) ? new ConsumerGroup(stream, name) : undefined;
}

/**
 * Like `findConsumerGroup`, but throws NOGROUP if the group is missing. `suffix` is appended to the
 * error.
 */
export function neededGroup(stream: Stream, key: Buffer, name: string, where = ''): ConsumerGroup {
  const group = groupOf(stream, name);
  if (group !== undefined) return group;
  const shown = fromMapKey(name);
  throw new RedisError(`NOGROUP No such key '${key}' or consumer group '${shown}'${where}`);
}

/** Formats the NOGROUP error of XGROUP and XINFO. */
export function noGroup(name: string, key: Buffer): string {
  return `NOGROUP No such consumer group '${fromMapKey(name)}' for key name '${key}'`;
}

/** Returns the stream's groups, sorted by name. */
export function groupsOf(stream: Stream): readonly ConsumerGroup[] {
  const names = [...stream.beginning('name', groups)].map(({ name }) => restOf(name, groups));
  return names.map((name) => new ConsumerGroup(stream, name));
}

export class ConsumerGroup {
  readonly name: string;
  readonly #stream: Stream;

  constructor(stream: Stream, name: string) {
    this.#stream = stream;
    this.name = name;
  }

  get state(): GroupState {
    return readGroup(this.#stream.elements.get(groupName(this.name)) ?? '');
  }

  /** Setting the state for the first time creates the group. */
  set state(state: GroupState) {
    this.#stream.elements.set(groupName(this.name), groupValue(state));
  }

  get consumerCount(): number {
    return this.#stream.count('name', consumersOf(this.name));
  }

  /** The group's consumers, sorted by name. */
  get consumers(): readonly Consumer[] {
    const all = consumersOf(this.name);
    return [...this.#stream.beginning('name', all)].map(({ name, value }) => ({
      name: restOf(name, all),
      seenAtMs: readConsumer(value),
    }));
  }

  hasConsumer(name: string): boolean {
    return this.#stream.elements.has(consumersOf(this.name) + name);
  }

  /**
   * Updates the consumer's seen time, creating the consumer if necessary. Returns true if it is
   * new.
   */
  see(name: string, nowMs: number): boolean {
    const element = consumersOf(this.name) + name;
    const before = this.#stream.elements.get(element);
    const isRecent = before !== undefined && Math.abs(nowMs - readConsumer(before)) < seenStepMs;
    if (!isRecent) this.#stream.elements.set(element, consumerValue(nowMs));
    return before === undefined;
  }

  /** Deletes the consumer and returns the number of pending entries that it had. */
  removeConsumer(name: string): number {
    const ids = [...this.pendingWith(name)].map(({ id }) => id);
    for (const id of ids) this.acknowledge(id);
    this.#stream.elements.delete(consumersOf(this.name) + name);
    return ids.length;
  }

  get pendingCount(): number {
    return this.#stream.count('name', pendingOf(this.name));
  }

  pendingCountWith(consumer: string): number {
    return this.#stream.count('value', pendingOfConsumer(this.name, consumer));
  }

  get lastPending(): Pending | undefined {
    const last = this.#stream.last(pendingOf(this.name));
    return last === undefined ? undefined : readPending(last.value);
  }

  *pending(from: StreamId = lowestId): Generator<Pending> {
    const found = this.#stream.beginning('name', pendingOf(this.name), from);
    for (const { value } of found) yield readPending(value);
  }

  *pendingWith(consumer: string, from: StreamId = lowestId): Generator<Pending> {
    const all = pendingOfConsumer(this.name, consumer);
    for (const { value } of this.#stream.beginning('value', all, from)) yield readPending(value);
  }

  pendingAt(id: StreamId): Pending | undefined {
    const value = this.#stream.elements.get(pendingOf(this.name) + id);
    return value === undefined ? undefined : readPending(value);
  }

  /** Makes the entry pending for the given consumer, replacing any previous owner. */
  deliver(pending: Pending): void {
    const element = pendingOf(this.name) + pending.id;
    this.#stream.elements.set(element, pendingValue(this.name, pending));
  }

  /** Returns whether the entry was pending. */
  acknowledge(id: StreamId): boolean {
    return this.#stream.elements.delete(pendingOf(this.name) + id) !== undefined;
  }

  /**
   * Deletes the group with its consumers and pending entries. The stream key continues to exist.
   */
  destroy(): void {
    const { elements, facts } = this.#stream;
    this.#stream.facts = facts;
    this.clear();
    elements.delete(groupName(this.name));
  }

  /** Deletes the group's consumers and pending entries. */
  clear(): void {
    const parts = [pendingOf(this.name), consumersOf(this.name)];
    const found = parts.flatMap((part) => [...this.#stream.beginning('name', part)]);
    for (const { name } of found) this.#stream.elements.delete(name);
  }
}
