import { expect } from 'chai';
import * as fc from 'fast-check';
import { CodecError } from '../../../lib/base/byte-reader.ts';
import { encodeRecord } from '../../../lib/model/causal/record-codec.ts';
import { quorumPolicy } from '../../../lib/replication/operations/quorum-policy.ts';
import type { ForwardedKeyWrite } from '../../../lib/replication/pipeline/requests/forward-messages.ts';
import {
  decodeForwardedRequests,
  decodeUpdateResult,
  encodeUpdateResult,
} from '../../../lib/replication/pipeline/requests/forward-messages.ts';
import {
  decodeCommits,
  encodeCommit,
} from '../../../lib/replication/replicator/commit-messages.ts';
import { elementRecordKey, parentRecordKey } from '../../../lib/storage/records/record-key.ts';
import { anyRecord, anyTimestamp, anyVector } from '../../model/causal/arbitraries.ts';
import { recordKeyOf } from '../../storage/replica/replica-harness.ts';
import { encodeForwardedRequests, increment, rowOf, setTo } from './pipeline-harness.ts';

const optional = <T>(value: fc.Arbitrary<T>) => fc.option(value, { nil: undefined });
const anyBytes = fc.uint8Array({ maxLength: 40 }).map((bytes) => Buffer.from(bytes));
const anyKey = fc.tuple(fc.string(), fc.nat(15)).map(([name, db]) => recordKeyOf(name, db));
const anyExpiry = fc.integer({ min: 0, max: 2 ** 45 });
const anyId = fc.integer({ min: 0, max: 2 ** 48 - 1 });

/** Replaces record keys with their ids, because their other fields are computed lazily. */
function plain(value: unknown): unknown {
  return JSON.parse(
    JSON.stringify(value, (name, field) => (name === 'recordKey' ? field.id : field)),
  );
}

describe('forward messages', () => {
  const anyWrite: fc.Arbitrary<ForwardedKeyWrite> = fc.oneof(
    fc.record({
      op: fc.constant('update' as const),
      update: fc.record({ kind: fc.constant('append' as const), bytes: anyBytes }),
      options: optional(
        fc.record({
          context: anyVector,
          returnsContext: fc.boolean(),
          detectsCreation: fc.boolean(),
        }),
      ),
    }),
    fc.tuple(anyVector, anyExpiry, optional(anyBytes)).map(([context, expiry, value]) => ({
      op: 'put' as const,
      request: { context, value, expireAtMs: value === undefined ? 0 : expiry },
    })),
  );
  const anyTraits = fc
    .record({
      overwrites: fc.boolean(),
      declaresAllKeys: fc.boolean(),
      editsString: fc.boolean(),
      skipsLease: fc.boolean(),
    })
    .map((traits) => (Object.values(traits).includes(true) ? traits : undefined));
  const anyPolicy = fc
    .tuple(optional(fc.boolean()), fc.constantFrom('nowhere', 'owner', 'anywhere'))
    .map(([strict, scope]) => quorumPolicy(strict, scope));
  const anyRequest = fc.oneof(
    fc.record({
      recordKey: anyKey,
      layout: fc.nat(),
      flushTimestamp: anyTimestamp,
      write: anyWrite,
      timeoutMs: fc.nat(),
      policy: anyPolicy,
      w: fc.nat(7),
      r: fc.nat(7),
      skipsLease: fc.boolean(),
    }),
    fc.record({ commands: anyBytes, timeoutMs: fc.nat(), policy: anyPolicy, traits: anyTraits }),
  );

  it('round-trip any mix of key writes and commands', async () => {
    await fc.assert(
      fc.property(fc.array(anyRequest), (requests) => {
        expect(plain(decodeForwardedRequests(encodeForwardedRequests(requests)))).to.deep.equal(
          plain(requests),
        );
      }),
    );
  });

  it('round-trip a result, with its context only if that was requested', async () => {
    const anyValue = optional(fc.record({ expireAtMs: anyExpiry, bytes: anyBytes }));
    const anyResult = fc.record(
      {
        applied: fc.boolean(),
        before: anyValue,
        after: anyValue,
        vv: anyVector,
        isCreation: fc.constant(true),
      },
      { requiredKeys: ['applied', 'before', 'after', 'vv'] },
    );
    await fc.assert(
      fc.property(anyResult, fc.boolean(), (result, returnsContext) => {
        const body = encodeUpdateResult(
          { op: 'update', update: increment, options: { returnsContext } },
          result,
        );
        expect(decodeUpdateResult(body)).to.deep.equal({
          ...result,
          vv: returnsContext ? result.vv : [],
        });
      }),
    );
  });

  it('use no bytes for the result of a plain SET', () => {
    const after = { bytes: Buffer.from('v'), expireAtMs: 0 };
    const result = { applied: true, before: undefined, after, vv: [{ actor: 1, timestamp: 1 }] };
    expect(
      encodeUpdateResult({ op: 'update', update: setTo('v'), options: undefined }, result),
    ).to.have.length(0);
  });
});

describe('commit messages', () => {
  const flushed = { of: (db: number) => 100 + db };
  const anyPopped = fc.record({
    recordKey: anyKey,
    kind: fc.constant('list' as const),
    elements: fc.array(fc.record({ name: fc.string(), value: fc.string() }), { maxLength: 3 }),
  });
  const anyCommit = fc
    .record({
      layout: fc.nat(),
      leaseId: fc.oneof(fc.constant(0), anyId),
      reportsUnseen: fc.boolean(),
      isSynced: fc.boolean(),
      pop: optional(fc.record({ number: anyId, popped: fc.array(anyPopped, { maxLength: 2 }) })),
      records: fc.array(fc.tuple(anyKey, anyRecord), { minLength: 1, maxLength: 3 }),
    })
    .map(({ records, ...header }) => ({
      body: encodeCommit(
        header,
        records.map(([key, record]) => rowOf(key, record)),
        flushed,
      ),
      decoded: {
        ...header,
        records: records.map(([recordKey, record]) => ({
          recordKey,
          flushTimestamp: flushed.of(recordKey.db),
          bytes: encodeRecord(record),
        })),
      },
    }));

  it('round-trip consecutive transactions with their leases, pops and flush timestamps', async () => {
    await fc.assert(
      fc.property(fc.array(anyCommit, { maxLength: 3 }), (commits) => {
        const message = Buffer.concat(commits.map(({ body }) => body));
        const found = decodeCommits(message).map(({ records, ...header }) => ({
          ...header,
          records: records.map(({ recordKey, flushTimestamp, bytes }) => ({
            recordKey,
            flushTimestamp,
            bytes,
          })),
        }));
        expect(plain(found)).to.deep.equal(plain(commits.map(({ decoded }) => decoded)));
      }),
    );
  });

  it('give interleaved elements one key for each collection', () => {
    const metas = ['delayed', 'wait'].map((name) => recordKeyOf(name));
    const rows = ['1', '2', '3'].flatMap((name) =>
      metas.map((meta) => ({
        recordKey: elementRecordKey(meta, 'set', name),
        bytes: Buffer.of(0),
      })),
    );
    const header = { layout: 1, leaseId: 0, pop: undefined, reportsUnseen: false };
    const [commit] = decodeCommits(encodeCommit(header, rows, { of: () => 0 }));
    const parents = new Set(commit?.records.map(({ recordKey }) => parentRecordKey(recordKey)));
    expect([...parents].map(({ id }) => id)).to.deep.equal(metas.map(({ id }) => id));
  });

  it('never yield part of a truncated transaction', async () => {
    await fc.assert(
      fc.property(anyCommit, fc.nat(), ({ body }, at) => {
        expect(() => decodeCommits(body.subarray(0, 1 + (at % (body.length - 1))))).to.throw(
          CodecError,
        );
      }),
    );
  });
});
