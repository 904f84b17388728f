/** Sample values from which the fuzz corpora are built. */
import * as fc from 'fast-check';
import { createRealSystem } from '../../lib/base/runtime/system.ts';
import type { Member } from '../../lib/cluster/gossip/member.ts';
import type { MemberInfo } from '../../lib/cluster/gossip/member-info.ts';
import type { Record } from '../../lib/model/causal/record.ts';
import { siblingKind } from '../../lib/model/causal/record.ts';
import type { VersionVector } from '../../lib/model/causal/version-vector.ts';
import { createInitialLayout } from '../../lib/model/ring/claim.ts';
import type { Layout } from '../../lib/model/ring/layout.ts';
import type { Update } from '../../lib/model/strings/update.ts';
import { KeyLocator, type RecordKey } from '../../lib/storage/records/record-key.ts';
import { anyRecord, anyVector } from '../model/causal/arbitraries.ts';
import { identicalCandidates, memberId } from '../model/ring/arbitraries.ts';
import { silentLog } from '../support/logs.ts';

export const { clock, hashes } = createRealSystem(silentLog);
export const ringKey = Buffer.alloc(32, 7);
const locator = new KeyLocator(ringKey);

export function sampleRecordKey(index: number): RecordKey {
  return locator.locate(index % 3, Buffer.from(`cart:${index}`));
}

export function generateArray<T>(count: number, make: (index: number) => T): T[] {
  return Array.from({ length: count }, (_, index) => make(index));
}

export const records: readonly Record[] = await fc.sample(anyRecord, { seed: 1, numRuns: 12 });
export const vectors: readonly VersionVector[] = await fc.sample(anyVector, {
  seed: 1,
  numRuns: 6,
});

export function sampleVersionVector(count: number): VersionVector {
  return generateArray(count, (index) => ({ actor: index, timestamp: index + 1 }));
}

/** Creates a record with `count` siblings, each from a different actor. */
export function sampleRecord(count: number): Record {
  const vv = sampleVersionVector(count);
  const value = { kind: siblingKind.value, expireAtMs: 0, bytes: Buffer.from('x') };
  return { vv, siblings: vv.map((dot) => ({ dot, order: dot.timestamp, ...value })) };
}

export const updates: readonly Update[] = [
  { kind: 'set', bytes: Buffer.from('value'), expireAtMs: 0 },
  { kind: 'set', bytes: Buffer.from('value'), expireAtMs: 258, condition: 'nx', readsOld: true },
  { kind: 'set', bytes: Buffer.alloc(0), expireAtMs: 'keep', condition: 'xx' },
  { kind: 'append', bytes: Buffer.from('more') },
  { kind: 'set-range', offset: 9, bytes: Buffer.from('within') },
  { kind: 'set-bit', offset: 9, bit: 1 },
  { kind: 'increment', by: -2n },
  { kind: 'increment-float', by: '1.5' },
  { kind: 'expire', expireAtMs: 9, condition: { nx: false, xx: true, gt: true, lt: false } },
  { kind: 'persist' },
  { kind: 'delete' },
];

export const sampleMemberInfo: MemberInfo = {
  name: 'a node',
  host: '10.0.0.1',
  port: 6379,
  peerPort: 16_379,
  zone: 'é',
  weight: 3,
};

export function sampleLayout(members: number, partitions = 16, version = 1): Layout {
  return { ...createInitialLayout(identicalCandidates(members), partitions, 3), version };
}

/** Creates members sorted by ID, as in a layout. */
export function sampleMembers(count: number): readonly Member[] {
  return generateArray(count, (index) => ({ id: memberId(index), ...sampleMemberInfo })).sort(
    (a, b) => (a.id < b.id ? -1 : 1),
  );
}
