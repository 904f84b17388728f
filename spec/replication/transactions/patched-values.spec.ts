/** Tests in-place updates of string values. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import {
  PatchedValues,
  type PatchResult,
} from '../../../lib/replication/transactions/patched-values.ts';

const bytes = fc.uint8Array({ minLength: 1, maxLength: 20 }).map((array) => Buffer.from(array));
const step = fc.oneof(
  { arbitrary: fc.record({ offset: fc.nat(100), bytes }), weight: 3 },
  { arbitrary: fc.constant('undo' as const), weight: 1 },
);

function withPart(old: Buffer, offset: number, part: Buffer): Buffer {
  const value = Buffer.alloc(Math.max(old.length, offset + part.length));
  value.set(old);
  value.set(part, offset);
  return value;
}

describe('a patched value', () => {
  it('matches a copy-on-write model across patches and undos, and never modifies the stored value', async () => {
    await fc.assert(
      fc.property(bytes, fc.array(step, { maxLength: 40 }), (stored, steps) => {
        const values = new PatchedValues();
        const first = { value: stored, expected: Buffer.from(stored) };
        const done: (PatchResult & { expected: Buffer })[] = [];
        for (const one of steps) {
          const { value: old, expected } = done.at(-1) ?? first;
          if (one === 'undo') done.pop()?.undo();
          else {
            const patched = values.patch({ old, ...one });
            done.push({ ...patched, expected: withPart(expected, one.offset, one.bytes) });
          }
          const last = done.at(-1) ?? first;
          expect(last.value).to.deep.equal(last.expected);
        }
        expect(stored).to.deep.equal(first.expected);
      }),
      { seed: 1 },
    );
  });

  it('is copied only when its size doubles', () => {
    const values = new PatchedValues();
    const buffers = new Set<ArrayBufferLike>();
    let old: Buffer = Buffer.alloc(100_000);
    for (let count = 0; count < 1000; count += 1) {
      old = values.patch({ old, offset: old.length, bytes: Buffer.alloc(500) }).value;
      buffers.add(old.buffer);
    }
    expect(buffers.size).to.equal(4);
  });
});
