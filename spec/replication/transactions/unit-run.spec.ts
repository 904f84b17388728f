/** Tests the transaction retry loop with stub backends. */
import { expect } from 'chai';
import {
  type ExecutionBackend,
  TransactionRunner,
} from '../../../lib/replication/transactions/unit-run.ts';
import type { RecordKey } from '../../../lib/storage/records/place.ts';
import {
  createPlaceholderRecord,
  type OpenStagedRecord,
} from '../../../lib/storage/replica/draft.ts';
import { locator } from './local-bench.ts';

const speculativeRecord = (place: RecordKey) => createPlaceholderRecord(place, 0);

describe('TransactionRunner', () => {
  it('loads a repeated key only once, since a second read could return an older value', () => {
    const asked: string[] = [];
    const together = (places: readonly RecordKey[]): { readonly value: string } => {
      asked.push(...places.map(({ id }) => id));
      return { value: 'done' };
    };
    const places = ['a', 'b', 'a', 'a'].map((key) => locator.locate(0, Buffer.from(key)));
    const run = new TransactionRunner(
      { withRecords: together } as unknown as ExecutionBackend,
      places,
      () => 'unused',
    );
    expect(run.start()).to.equal('done');
    expect(asked).to.deep.equal([places[0]?.id, places[1]?.id]);
  });

  it('discovers thousands of undeclared keys in a few runs', () => {
    const keys = Array.from({ length: 10_000 }, (_, index) => Buffer.from(`job:${index}`));
    let runs = 0;
    const together = <T>(places: readonly RecordKey[], turn: (open: OpenStagedRecord) => T): T => {
      runs += 1;
      const known = new Set(places.map(({ id }) => id));
      return turn((place) => (known.has(place.id) ? createPlaceholderRecord(place, 0) : undefined));
    };
    const ground = {
      withRecords: together,
      speculativeRecord,
      locator,
      nowMs: 0,
      commit: () => undefined,
    };
    const run = new TransactionRunner(
      ground as unknown as ExecutionBackend,
      [],
      ({ coordinator }) => {
        return keys.filter((key) => coordinator.read(0, key) !== undefined).length;
      },
    );
    expect(run.start()).to.equal(0);
    expect(runs).to.be.lessThan(8);
  });

  it('gives each command its own step results when earlier commands take more steps on a rerun', () => {
    const key = Buffer.from('undeclared');
    const together = <T>(places: readonly RecordKey[], turn: (open: OpenStagedRecord) => T): T =>
      turn((place) =>
        places.some(({ id }) => id === place.id) ? createPlaceholderRecord(place, 0) : undefined,
      );
    const ground = {
      withRecords: together,
      speculativeRecord,
      locator,
      nowMs: 0,
      commit: () => undefined,
    };
    const run = new TransactionRunner(ground as unknown as ExecutionBackend, [], (unit) => {
      unit.nextCommand();
      void unit.coordinator.read(0, key);
      const isKnown = !unit.isSpeculative;
      const first = isKnown ? [unit.once(() => 'a'), unit.once(() => 'b')] : [];
      unit.nextCommand();
      return [...first, unit.memoize('letter', () => 'c')];
    });
    expect(run.start()).to.deep.equal(['a', 'b', 'c']);
  });
});
