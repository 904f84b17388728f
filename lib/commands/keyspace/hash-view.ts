/**
 * A hash as clients see it: values without their expiry headers (model/collections/hash-fields.ts),
 * and no expired fields, whether or not they have been removed yet (rule: expired fields).
 */
import type { Random } from '../../base/runtime/interfaces.ts';
import { isExpired } from '../../model/causal/visibility.ts';
import type { ElementPage } from '../../model/collections/element-store.ts';
import {
  encodeField,
  fieldExpiryOf,
  fieldHeader,
  fieldValueOf,
} from '../../model/collections/hash-fields.ts';
import type { Element } from '../../model/collections/pages/ordering.ts';
import type { CounterType } from '../../model/counters/amounts.ts';
import type { KeyElements } from '../../replication/transactions/key-elements.ts';
import { type CommandContext, expiryTimeOf } from '../core/command.ts';

/** Random picks that are tried before the expired fields are sampled around. */
const maxPicks = 8;

export class HashView {
  readonly elements: KeyElements;
  readonly #nowMs: number;

  constructor(call: CommandContext, elements: KeyElements) {
    this.elements = elements;
    this.#nowMs = expiryTimeOf(call);
  }

  get size(): number {
    return this.elements.size - this.expiredCount;
  }

  /** The number of fields that have expired and are still stored. */
  get expiredCount(): number {
    return this.countExpiredBy(this.#nowMs);
  }

  /** Like `expiredCount`, for the fields that had already expired at an earlier time. */
  countExpiredBy(atMs: number = this.#nowMs): number {
    const value = fieldHeader(Math.min(atMs, this.#nowMs) + 1);
    return this.elements.expiring?.rankOf({ name: '', value }) ?? 0;
  }

  /** The earliest expiry time of any stored field, or 0 if none expires. */
  get earliestExpiryMs(): number {
    return fieldExpiryOf(this.elements.expiring?.at(0)?.value ?? '');
  }

  #isLive(stored: string | undefined): stored is string {
    return stored !== undefined && !isExpired(fieldExpiryOf(stored), this.#nowMs);
  }

  /** Returns undefined for an expired field. */
  visible(element: Element): Element | undefined {
    if (!this.#isLive(element.value)) return undefined;
    const value = fieldValueOf(element.value);
    return value === element.value ? element : { name: element.name, value };
  }

  has(name: string): boolean {
    const { elements } = this;
    const hasExpiry = !elements.isCached || elements.expiring !== undefined;
    return hasExpiry ? this.#isLive(elements.get(name)) : elements.has(name);
  }

  get(name: string): string | undefined {
    const stored = this.elements.get(name);
    return this.#isLive(stored) ? fieldValueOf(stored) : undefined;
  }

  /** Returns 0 if the field does not expire, and undefined if it does not exist. */
  expiryOf(name: string): number | undefined {
    const stored = this.elements.get(name);
    return this.#isLive(stored) ? fieldExpiryOf(stored) : undefined;
  }

  /** Replaces both the value and the expiry time. Returns true if the field is new. */
  set(name: string, value: string, expireAtMs = 0): boolean {
    return !this.#isLive(this.elements.set(name, encodeField(value, expireAtMs)));
  }

  /** The field must exist. Its value does not displace one that is written concurrently. */
  setExpiry(name: string, expireAtMs: number): void {
    this.elements.keep(name, encodeField(this.get(name) as string, expireAtMs));
  }

  /** Stores the result of an increment and keeps the expiry time. */
  increment(name: string, sum: string, type: CounterType): void {
    this.elements.set(name, encodeField(sum, this.expiryOf(name) ?? 0), type);
  }

  /** Returns the names of up to `limit` expired fields, earliest first. */
  expiredNames(limit: number): readonly Pick<Element, 'name'>[] {
    return this.elements.expiring?.slice(0, Math.min(limit, this.expiredCount)) ?? [];
  }

  /** Returns up to `count` distinct fields, chosen uniformly at random. */
  sample(count: number, random: Random): readonly Element[] {
    const { elements, expiredCount } = this;
    for (let picks = count === 1 ? maxPicks : 0; picks > 0; picks -= 1) {
      const picked = this.#allVisible(elements.sample(1, random));
      if (picked.length > 0) return picked;
    }
    return this.#allVisible(elements.sample(count + expiredCount, random)).slice(0, count);
  }

  page(from: number, count: number): ElementPage {
    const { next, page } = this.elements.page(from, count);
    return { next, page: this.#allVisible(page) };
  }

  #allVisible(elements: Iterable<Element>): Element[] {
    const fields: Element[] = [];
    for (const element of elements) {
      const field = this.visible(element);
      if (field !== undefined) fields.push(field);
    }
    return fields;
  }

  [Symbol.iterator](): IterableIterator<Element> {
    return this.#allVisible(this.elements).values();
  }
}
