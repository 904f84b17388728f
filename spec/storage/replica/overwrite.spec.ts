import { expect } from 'chai';
import * as fc from 'fast-check';
import { plainSibling, putSibling } from '../../../lib/model/causal/record.ts';
import { expiringKeysCounter, liveKeysCounter } from '../../../lib/storage/records/counters.ts';
import type { CurrentRecord } from '../../../lib/storage/records/current-record.ts';
import type { MutationResult } from '../../../lib/storage/replica/replica.ts';
import { smallRecord } from '../../model/causal/arbitraries.ts';
import { ReplicaHarness, recordKeyOf, setMutation } from './replica-harness.ts';

const recordKey = recordKeyOf('k');
const text = fc.string({ maxLength: 200 });
/** TTL in milliseconds, or 0 for none. */
const expiry = fc.constantFrom(0, 0, -1, 50, 60_000);
const step = fc.oneof(
  { weight: 6, arbitrary: fc.record({ kind: fc.constant('set' as const), text, expiry }) },
  {
    weight: 2,
    arbitrary: fc.record({ kind: fc.constant('absorb' as const), record: smallRecord() }),
  },
  fc.constant({ kind: 'put beside' as const }),
  fc.constant({ kind: 'claim the future' as const }),
  fc.constant({ kind: 'delete' as const }),
  fc.constant({ kind: 'flush' as const }),
  fc.constant({ kind: 'crash' as const }),
);
type Step = typeof step extends fc.Arbitrary<infer T> ? T : never;

/** A DYN.PUT with an empty context, which creates a sibling. */
function putBeside(current: CurrentRecord): MutationResult<void> {
  const sibling = plainSibling(current.issue([]), Buffer.from('beside'));
  return { record: putSibling(current.record, [], sibling), result: undefined };
}

/** Applies any step except `set`, for which the two replicas use different code paths. */
async function applyStep(
  harness: ReplicaHarness,
  next: Exclude<Step, { kind: 'set' }>,
): Promise<void> {
  const { replica } = harness;
  const { vv } = await harness.run(replica.readRecord(recordKey));
  if (next.kind === 'absorb') await harness.run(replica.merge(recordKey, next.record));
  else if (next.kind === 'put beside') await harness.run(replica.mutate(recordKey, putBeside));
  else if (next.kind === 'delete')
    await harness.run(replica.merge(recordKey, { vv, siblings: [] }));
  else if (next.kind === 'flush') await harness.run(replica.flush([recordKey.db]));
  else if (next.kind === 'crash') await harness.crash();
  else {
    const later = vv.map(({ actor, timestamp }) => ({
      actor,
      timestamp: timestamp + 4096 * 3_600_000,
    }));
    await harness.run(replica.merge(recordKey, { vv: later, siblings: [] }));
  }
}

describe('SET fast path', () => {
  it('stores identical bytes through the SET fast path and the general write path', async () => {
    await fc.assert(
      fc.property(fc.nat(1e6), fc.array(step, { maxLength: 12 }), async (seed, steps) => {
        const [fast, general] = [
          await ReplicaHarness.started(seed),
          await ReplicaHarness.started(seed),
        ];
        for (const next of steps) {
          if (next.kind !== 'set') {
            await applyStep(fast, next);
            await applyStep(general, next);
            continue;
          }
          const bytes = Buffer.from(next.text);
          const expireAtMs = next.expiry && Math.round(fast.time.wallMs) + next.expiry;
          const row = fast.replica.staging.stageOverwrite(recordKey, { bytes, expireAtMs });
          bytes.fill('#');
          const execute = setMutation(next.text, expireAtMs);
          if (row !== undefined) await fast.write([row]);
          else await fast.run(fast.replica.mutate(recordKey, execute, 'overwrite'));
          await general.run(general.replica.mutate(recordKey, execute, 'overwrite'));
        }
        const storedState = async ({ store, replica }: ReplicaHarness): Promise<unknown> => [
          (await store.get(recordKey.storageKey))?.toString('hex'),
          store.sums,
          store.counter(liveKeysCounter(recordKey.db)),
          store.counter(expiringKeysCounter(recordKey.db)),
          (await replica.readVisible(recordKey))?.bytes.toString(),
        ];
        expect(await fast.run(storedState(fast))).to.deep.equal(
          await general.run(storedState(general)),
        );
        await fast.end();
        await general.end();
      }),
      { numRuns: 300 },
    );
  });

  it('does not expose a write to non-blocking reads until it commits', async () => {
    const harness = await ReplicaHarness.started(1);
    const seen = new Set<string | undefined>();
    for (const text of ['1', '2', '3', '4', '5', '6', '7', '8']) {
      const { replica } = harness;
      const peek = (): string | undefined => {
        const row = replica.peek(recordKey);
        return (
          row && (replica.valueReader.visibleIn(recordKey.db, row)?.bytes.toString() ?? 'none')
        );
      };
      const before = peek();
      const written = replica.mutate(recordKey, setMutation(text));
      const during = peek();
      seen.add(during);
      expect([before, undefined]).to.include(during);
      await harness.run(written);
      expect(peek()).to.equal(text);
    }
    expect(seen.size).to.be.above(2);
    await harness.end();
  });
});
