/** Fuzz targets for the write messages of release 52c81810. */

import { CodecError } from '../../lib/base/byte-reader.ts';
import { StoreError } from '../../lib/base/errors.ts';
import { noop } from '../../lib/base/maybe-promise.ts';
import { decodeReplicate } from '../../lib/replication/coordinator/common/replicate-messages.ts';
import {
  decodeLegacyCommit,
  decodeLegacyForward,
  decodeLegacyResult,
  encodeLegacyCommit,
  encodeLegacyForward,
  encodeLegacyResult,
  encodeReplicateAll,
  legacyKinds,
  splitLegacyBatch,
} from '../../lib/replication/legacy/legacy-messages.ts';
import type { CommittedTransaction } from '../../lib/replication/pipeline/commit-messages.ts';
import type { ForwardedKeyWrite } from '../../lib/replication/pipeline/forward-messages.ts';
import { encodePop } from '../../lib/replication/transactions/pop-messages.ts';
import { generateArray, sampleRecordKey, sampleVersionVector, updates } from './samples.ts';
import type { FuzzTarget } from './target.ts';

const errors = [CodecError, StoreError];
const bytes = Buffer.from('value');
const context = sampleVersionVector(2);
const header = { recordKey: sampleRecordKey(1), layout: 3, flushTimestamp: 77 };
const put: ForwardedKeyWrite = { op: 'put', request: { context, value: bytes, expireAtMs: 9 } };
const persist: ForwardedKeyWrite = { op: 'update', update: { kind: 'persist' }, options: {} };
const writes: readonly ForwardedKeyWrite[] = [
  ...updates.map((update) => ({ op: 'update', update, options: undefined }) as const),
  ...updates.map((update) => ({ op: 'update', update, options: { context } }) as const),
  put,
  { op: 'put', request: { context, value: undefined, expireAtMs: 0 } },
];
const pop = encodePop({
  number: 2 ** 40,
  popped: [{ recordKey: header.recordKey, kind: 'list', elements: [{ name: '1', value: 'job' }] }],
});

function transactionOf(count: number): CommittedTransaction {
  const records = generateArray(count, (at) => ({
    ...header,
    recordKey: sampleRecordKey(at),
    bytes,
  }));
  return { layout: 3, leaseId: 7, pop: undefined, reportsUnseen: false, records };
}

function sizedTarget(
  name: string,
  sized: (count: number) => Buffer,
  read: FuzzTarget['read'],
): FuzzTarget {
  return { name: `legacy ${name}`, corpus: [0, 1, 4].map(sized), errors, read, sized };
}

function commitTarget(name: keyof typeof legacyKinds, prefix: readonly Buffer[]): FuzzTarget {
  return sizedTarget(
    name,
    (count) => Buffer.concat([...prefix, encodeLegacyCommit(transactionOf(count), noop)]),
    (body) => decodeLegacyCommit(legacyKinds[name], body, noop),
  );
}

function resultTarget(write: ForwardedKeyWrite): FuzzTarget {
  const encode = (count: number): Buffer => {
    const before = count === 0 ? undefined : { expireAtMs: 5, bytes };
    const vv = sampleVersionVector(count);
    return encodeLegacyResult(write, { applied: true, before, after: before, vv });
  };
  return sizedTarget(`${write.op} result`, encode, (body) => decodeLegacyResult(write, body));
}

export const legacyTargets: readonly FuzzTarget[] = [
  {
    name: 'legacy forward',
    corpus: writes.map((write) =>
      encodeLegacyForward({ ...header, write, timeoutMs: 450, w: 2, r: 3, skipsLease: false }),
    ),
    errors,
    read: decodeLegacyForward,
  },
  resultTarget(put),
  resultTarget(persist),
  sizedTarget(
    'replicateAll',
    (count) => encodeReplicateAll(transactionOf(count + 1), 0, noop),
    (body) => splitLegacyBatch(body).map(decodeReplicate),
  ),
  commitTarget('commit', []),
  commitTarget('commitWithPop', [pop]),
  commitTarget('commitWithPops', [Buffer.of(2), pop, pop]),
];
