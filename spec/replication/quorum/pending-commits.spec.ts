import { expect } from 'chai';
import * as fc from 'fast-check';
import { PendingCommits } from '../../../lib/replication/quorum/pending-commits.ts';
import type { RecordKey } from '../../../lib/storage/records/record-key.ts';
import { recordKeyOf } from '../../storage/replica/replica-harness.ts';

const anyKey = fc.constantFrom(...['a', 'b', 'c'].map((name) => recordKeyOf(name)));
const anyStep = fc.oneof(
  fc.record({ write: fc.array(anyKey, { minLength: 1, maxLength: 3 }) }),
  fc.record({ read: anyKey }),
  fc.record({ end: fc.nat(), fails: fc.constantFrom(false, false, false, true) }),
);

type State = 'pending' | 'succeeded' | 'failed';

interface ModelCommit {
  readonly number: number;
  readonly rows: readonly { readonly recordKey: RecordKey }[];
  state: State;
}

/** Runs each operation on a `PendingCommits`, and records what every reader should wait for. */
class Model {
  readonly #real = new PendingCommits();
  readonly #open: ModelCommit[] = [];
  readonly #readers: { readonly awaited: readonly ModelCommit[]; state: State }[] = [];
  #failures = 0;

  write(recordKeys: readonly RecordKey[]): void {
    const rows = recordKeys.map((recordKey) => ({ recordKey }));
    this.#open.push({ number: this.#real.begin(rows), rows, state: 'pending' });
  }

  read(key: RecordKey): void {
    const awaited = this.#open.filter(({ rows }) =>
      rows.some(({ recordKey }) => recordKey === key),
    );
    const wait = this.#real.waitFor(key);
    const reader = { awaited, state: (wait ? 'pending' : 'succeeded') as State };
    wait?.listen(
      () => {
        reader.state = 'succeeded';
      },
      () => {
        reader.state = 'failed';
      },
    );
    this.#readers.push(reader);
  }

  end(index: number, fails: boolean): void {
    const [commit] = this.#open.splice(index % this.#open.length, 1);
    if (commit === undefined) return;
    commit.state = fails ? 'failed' : 'succeeded';
    this.#failures += Number(fails);
    this.#real.end(commit.number, commit.rows, fails ? new Error('no quorum') : undefined);
  }

  check(): void {
    for (const { awaited, state } of this.#readers) {
      const expected = ['failed', 'pending'].find((one) =>
        awaited.some((commit) => commit.state === one),
      );
      expect(state).to.equal(expected ?? 'succeeded');
    }
    expect(this.#real.failures).to.equal(this.#failures);
  }
}

describe('PendingCommits', () => {
  it('makes a reader wait for exactly the earlier commits on its key, and fail with any of them', async () => {
    await fc.assert(
      fc.property(fc.array(anyStep, { maxLength: 60, size: 'max' }), (steps) => {
        const model = new Model();
        for (const step of steps) {
          if ('write' in step) model.write(step.write);
          else if ('read' in step) model.read(step.read);
          else model.end(step.end, step.fails);
          model.check();
        }
      }),
      { numRuns: 300 },
    );
  });
});
