import { expect } from 'chai';
import fc from 'fast-check';
import { plainSibling, putSibling } from '../../../lib/model/causal/record.ts';
import type { CurrentRecord } from '../../../lib/storage/records/current.ts';
import { expiringKeysCounter, liveKeysCounter } from '../../../lib/storage/records/tallies.ts';
import type { MutationResult } from '../../../lib/storage/replica/replica.ts';
import { closeRecord } from '../../model/causal/arbitraries.ts';
import { placeOf, ReplicaRig, setting } from './replica-rig.ts';

const place = placeOf('k');
const text = fc.string({ maxLength: 200 });
/** TTL in milliseconds, or 0 for none. */
const expiry = fc.constantFrom(0, 0, -1, 50, 60_000);
const step = fc.oneof(
  { weight: 6, arbitrary: fc.record({ kind: fc.constant('set' as const), text, expiry }) },
  {
    weight: 2,
    arbitrary: fc.record({ kind: fc.constant('absorb' as const), record: closeRecord() }),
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
async function take(rig: ReplicaRig, next: Exclude<Step, { kind: 'set' }>): Promise<void> {
  const { replica } = rig;
  const { vv } = await rig.run(replica.readRecord(place));
  if (next.kind === 'absorb') await rig.run(replica.merge(place, next.record));
  else if (next.kind === 'put beside') await rig.run(replica.mutate(place, putBeside));
  else if (next.kind === 'delete') await rig.run(replica.merge(place, { vv, siblings: [] }));
  else if (next.kind === 'flush') await rig.run(replica.flush([place.db]));
  else if (next.kind === 'crash') await rig.crash();
  else {
    const later = vv.map(({ actor, stamp }) => ({ actor, stamp: stamp + 4096 * 3_600_000 }));
    await rig.run(replica.merge(place, { vv: later, siblings: [] }));
  }
}

describe('SET fast path', () => {
  it('stores identical bytes through the SET fast path and the general write path', async () => {
    await fc.assert(
      fc.asyncProperty(fc.nat(1e6), fc.array(step, { maxLength: 12 }), async (seed, steps) => {
        const [quick, careful] = [await ReplicaRig.started(seed), await ReplicaRig.started(seed)];
        for (const next of steps) {
          if (next.kind !== 'set') {
            await take(quick, next);
            await take(careful, next);
            continue;
          }
          const bytes = Buffer.from(next.text);
          const expireAtMs = next.expiry && Math.round(quick.time.wallMs) + next.expiry;
          const written = quick.replica.overwrite(place, { bytes, expireAtMs });
          bytes.fill('#');
          const decide = setting(next.text, expireAtMs);
          if (written !== undefined) await quick.run(written.afterCommit(true));
          else await quick.run(quick.replica.mutate(place, decide, 'overwrite'));
          await careful.run(careful.replica.mutate(place, decide, 'overwrite'));
        }
        const left = async ({ store, replica }: ReplicaRig): Promise<unknown> => [
          (await store.get(place.storageKey))?.toString('hex'),
          store.sums,
          store.counter(liveKeysCounter(place.db)),
          store.counter(expiringKeysCounter(place.db)),
          (await replica.readVisible(place))?.bytes.toString(),
        ];
        expect(await quick.run(left(quick))).to.deep.equal(await careful.run(left(careful)));
        await quick.end();
        await careful.end();
      }),
      { numRuns: 300 },
    );
  });

  it('does not expose a write to non-blocking reads until it commits', async () => {
    const rig = await ReplicaRig.started(1);
    const seen = new Set<string | undefined>();
    for (const text of ['1', '2', '3', '4', '5', '6', '7', '8']) {
      const { replica } = rig;
      const glance = (): string | undefined => {
        const row = replica.peek(place);
        return row && (replica.valueReader.visibleIn(place.db, row)?.bytes.toString() ?? 'none');
      };
      const before = glance();
      const written = replica.mutate(place, setting(text));
      const during = glance();
      seen.add(during);
      expect([before, undefined]).to.include(during);
      await rig.run(written);
      expect(glance()).to.equal(text);
    }
    expect(seen.size).to.be.above(2);
    await rig.end();
  });
});
