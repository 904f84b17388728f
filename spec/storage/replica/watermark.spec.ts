import { expect } from 'chai';
import * as fc from 'fast-check';
import type { Sibling } from '../../../lib/model/causal/record.ts';
import { plainSibling } from '../../../lib/model/causal/record.ts';
import type { Dot } from '../../../lib/model/causal/version-vector.ts';
import {
  advanceWatermark,
  noWatermark,
  type PurgeWatermark,
} from '../../../lib/storage/replica/collections/watermark.ts';

const self = 7;
const bytes = Buffer.alloc(0);

/** A model collection: the live siblings of each element, plus the watermark under test. */
class Elements {
  readonly live = new Map<number, readonly Sibling[]>();
  watermark: PurgeWatermark = noWatermark;
  /** Timestamps of the removals whose rows have not been purged yet. */
  removed: number[] = [];
  #timestamp = 0;

  write(name: number): void {
    const before = this.live.get(name);
    const dot = this.#nextDot();
    this.live.set(name, [plainSibling(dot, bytes)]);
    if (before !== undefined) this.#changed(dot, before, false);
  }

  remove(name: number): void {
    const before = this.live.get(name);
    if (before === undefined) return;
    const dot = this.#nextDot();
    this.live.delete(name);
    this.removed.push(dot.timestamp);
    this.#changed(dot, before, true);
  }

  /** Adds a concurrent sibling written by another node. */
  receive(name: number): void {
    this.#timestamp += 1;
    const other = plainSibling({ actor: 3, timestamp: this.#timestamp }, bytes);
    this.live.set(name, [other, ...(this.live.get(name) ?? [])]);
    this.watermark = noWatermark;
  }

  #nextDot(): Dot {
    this.#timestamp += 1;
    return { actor: self, timestamp: this.#timestamp };
  }

  #changed(dot: Dot, before: readonly Sibling[], isRemoved: boolean): void {
    const replaced = before.map((sibling) => sibling.dot);
    this.watermark = advanceWatermark(this.watermark, dot, replaced, isRemoved, this.live.size);
    this.removed = this.removed.filter((timestamp) => timestamp > this.watermark.deadUpTo);
  }
}

const change = fc.record({
  // Mostly queue operations: push new names and pop the oldest.
  kind: fc.constantFrom<'push' | 'pop' | 'rewrite' | 'remove' | 'receive'>(
    ...(['push', 'pop', 'push', 'pop', 'rewrite', 'remove', 'receive'] as const),
  ),
  times: fc.nat(1500),
  at: fc.nat(100),
});

describe('PurgeWatermark', () => {
  it('never advances the purge watermark past a live element', async () => {
    await fc.assert(
      fc.property(fc.array(change, { maxLength: 25 }), (changes) => {
        const elements = new Elements();
        let next = 0;
        for (const { kind, times, at } of changes) {
          for (let time = 0; time < (kind === 'receive' ? 1 : times); time += 1) {
            const names = elements.live.keys();
            const [oldest = 0] = names;
            if (kind === 'push') elements.write(next++);
            else if (kind === 'pop') elements.remove(oldest);
            else if (kind === 'rewrite') elements.write(oldest + ((time + at) % 50));
            else if (kind === 'remove') elements.remove(oldest + at + time);
            else elements.receive(oldest + at);
          }
          for (const siblings of elements.live.values()) {
            for (const { dot } of siblings) {
              if (dot.actor === self)
                expect(dot.timestamp).to.be.above(elements.watermark.deadUpTo);
            }
          }
        }
      }),
      { numRuns: 100 },
    );
  });

  it('bounds the number of unpurged rows in a queue that never drains', () => {
    for (const length of [1, 60, 5000]) {
      const elements = new Elements();
      for (let name = 0; name < length; name += 1) elements.write(name);
      for (let name = length; name < 50_000; name += 1) {
        elements.write(name);
        elements.remove(name - length);
        expect(elements.removed.length).to.be.at.most(3 * length + 2002);
      }
    }
  });

  it('resets the purge watermark when the node switches to a new actor', () => {
    const elements = new Elements();
    for (let name = 0; name < 10; name += 1) elements.write(name);
    elements.remove(0);
    const renewed = advanceWatermark(elements.watermark, { actor: 8, timestamp: 99 }, [], true, 9);
    expect(renewed).to.include({ actor: 8, deadUpTo: 0, mark: 99, remaining: 9 });
  });
});
