/** Tests the transaction retry loop with stub backends. */
import { expect } from 'chai';
import {
  type ExecutionBackend,
  TransactionRunner,
} from '../../../lib/replication/transactions/transaction-runner.ts';
import type { RecordKey } from '../../../lib/storage/records/record-key.ts';
import {
  createPlaceholderRecord,
  type OpenStagedRecord,
} from '../../../lib/storage/replica/staged-record.ts';
import { locator } from './local-harness.ts';

const speculativeRecord = (recordKey: RecordKey) => createPlaceholderRecord(recordKey, 0);

describe('TransactionRunner', () => {
  it('loads a repeated key only once, since a second read could return an older value', () => {
    const loaded: string[] = [];
    const withRecords = (recordKeys: readonly RecordKey[]): { readonly value: string } => {
      loaded.push(...recordKeys.map(({ id }) => id));
      return { value: 'done' };
    };
    const recordKeys = ['a', 'b', 'a', 'a'].map((key) => locator.locate(0, Buffer.from(key)));
    const run = new TransactionRunner(
      { withRecords } as unknown as ExecutionBackend,
      recordKeys,
      () => 'unused',
    );
    expect(run.start()).to.equal('done');
    expect(loaded).to.deep.equal([recordKeys[0]?.id, recordKeys[1]?.id]);
  });

  it('discovers thousands of undeclared keys in a few runs', () => {
    const keys = Array.from({ length: 10_000 }, (_, index) => Buffer.from(`job:${index}`));
    let runs = 0;
    const withRecords = <T>(
      recordKeys: readonly RecordKey[],
      execute: (open: OpenStagedRecord) => T,
    ): T => {
      runs += 1;
      const known = new Set(recordKeys.map(({ id }) => id));
      return execute((recordKey) =>
        known.has(recordKey.id) ? createPlaceholderRecord(recordKey, 0) : undefined,
      );
    };
    const backend = { withRecords, speculativeRecord, locator, nowMs: 0, commit: () => undefined };
    const run = new TransactionRunner(
      backend as unknown as ExecutionBackend,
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
    const withRecords = <T>(
      recordKeys: readonly RecordKey[],
      execute: (open: OpenStagedRecord) => T,
    ): T =>
      execute((recordKey) =>
        recordKeys.some(({ id }) => id === recordKey.id)
          ? createPlaceholderRecord(recordKey, 0)
          : undefined,
      );
    const backend = { withRecords, speculativeRecord, locator, nowMs: 0, commit: () => undefined };
    const run = new TransactionRunner(backend as unknown as ExecutionBackend, [], (txn) => {
      txn.nextCommand();
      void txn.coordinator.read(0, key);
      const isKnown = !txn.isSpeculative;
      const first = isKnown ? [txn.once(() => 'a'), txn.once(() => 'b')] : [];
      txn.nextCommand();
      return [...first, txn.memoize('letter', () => 'c')];
    });
    expect(run.start()).to.deep.equal(['a', 'b', 'c']);
  });
});
