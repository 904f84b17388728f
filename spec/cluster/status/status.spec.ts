import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { assessPartitions, judgeHealth } from '../../../lib/cluster/status/health-core.ts';
import { decodeVitals, encodeVitals } from '../../../lib/cluster/status/node-vitals.ts';
import type {
  NodeReport,
  NodeVitals,
  RingReport,
} from '../../../lib/cluster/status/ring-report.ts';
import { root } from '../../support/root.ts';
import { healthyVitals, troubledVitals } from './samples.ts';

/** Builds a ring in which partition i is owned by node i and its successors. */
function reportOf(...changes: readonly Partial<NodeReport>[]): RingReport {
  const count = changes.length;
  const n = Math.min(3, count);
  const nodes = changes.map(
    (change, at): NodeReport => ({
      ...{ id: `${at}`, name: `n${at + 1}`, host: '', port: 0, peerPort: 0, zone: '', weight: 1 },
      ...{ state: 'up', isRemoved: false, partitions: n, share: 1 / count },
      ...{ transfer: { done: 0, total: 0 }, vitals: healthyVitals, ...change },
    }),
  );
  const owners = Uint16Array.from(
    { length: count * n },
    (_, at) => (Math.floor(at / n) + (at % n)) % count,
  );
  const members = nodes.map(({ id }) => id);
  const layout = {
    version: 7,
    n,
    partitions: count,
    members,
    owners,
    weights: [],
    zones: [],
    removed: [],
  };
  const quorum = { n, r: Math.min(2, n), w: Math.min(2, n) };
  const partitions = assessPartitions(layout, nodes, quorum);
  return {
    clusterName: '',
    reporterId: '0',
    detachedReason: '',
    liveImport: null,
    ringVersion: 7,
    isChanging: false,
    quorum,
    partitions,
    nodes,
  };
}

const has = (vitals: Partial<NodeVitals>) => ({ vitals: { ...healthyVitals, ...vitals } });
const down = { state: 'down', vitals: null } as const;
const full = has({ isDiskFull: true });

describe('the health verdict', () => {
  const cases: readonly (readonly [string, Partial<NodeReport>[], string, 'safe' | 'unsafe'])[] = [
    ['a single node', [{}], 'healthy', 'safe'],
    ['a single node that is not ready', [has({ notReadyReason: 'x' })], 'unavailable', 'unsafe'],
    ['pending hints', [{}, {}, has({ hints: 1 })], 'healthy', 'unsafe'],
    ['a transfer', [{}, {}, { transfer: { done: 1, total: 2 } }], 'healthy', 'unsafe'],
    ['a member on an older layout', [{}, {}, has({ ringVersion: 6 })], 'healthy', 'unsafe'],
    ['a leaving member', [{}, {}, {}, { state: 'leaving' }], 'healthy', 'unsafe'],
    ['an outdated member among N', [{}, {}, { vitals: null }], 'healthy', 'safe'],
    ['an outdated member among more', [{}, {}, {}, { vitals: null }], 'healthy', 'unsafe'],
    ['one member down', [{}, {}, down], 'degraded', 'unsafe'],
    ['two members down', [{}, down, down], 'unavailable', 'unsafe'],
    [
      'one down and one rebuilding',
      [{}, has({ servesReplicas: false }), down],
      'unavailable',
      'unsafe',
    ],
    ['one full disk', [{}, {}, full], 'degraded', 'unsafe'],
    ['two full disks', [{}, full, full], 'unavailable', 'unsafe'],
    ['a layout conflict', [{}, {}, has({ hasLayoutConflict: true })], 'degraded', 'unsafe'],
    ['earlier corruption', [{}, {}, has({ storageState: 'degraded' })], 'degraded', 'safe'],
  ];
  for (const [name, nodes, status, safety] of cases) {
    it(`is ${status}, and a restart ${safety}, with ${name}`, () => {
      const verdict = judgeHealth(reportOf(...nodes));
      expect([verdict.status, verdict.restartBlockers.length === 0]).to.deep.equal([
        status,
        safety === 'safe',
      ]);
    });
  }

  it('counts partitions by their own owners', () => {
    const adjacent = reportOf(down, down, {}, {}, {}, {}).partitions;
    const opposite = reportOf(down, {}, {}, down, {}, {}).partitions;
    expect(adjacent).to.deep.equal({ total: 6, underReplicated: 4, unavailable: 2 });
    expect(opposite).to.deep.equal({ total: 6, underReplicated: 6, unavailable: 0 });
  });
});

describe('the status reply', () => {
  const stored = Buffer.from(
    readFileSync(join(root, 'spec/fixtures/node-vitals-v1'), 'utf8').trim(),
    'hex',
  );

  it('keeps format 1, and tolerates added fields', () => {
    const workers = [
      {
        name: 'reaper',
        state: 'running',
        rounds: 7,
        lastRoundAgeMs: 0,
        lastError: 'a peer is down',
      },
      { name: 'backup', state: 'idle', rounds: 0, lastRoundAgeMs: null, lastError: '' },
    ] as const;
    const vitals = {
      ...troubledVitals,
      term: 3,
      elections: 8,
      incompleteLoads: 2,
      workers,
      crossGroupPrefixes: [{ prefix: 'jobs:é:', transactions: 40 }],
    };
    const encoded = encodeVitals(vitals);
    expect(encoded.subarray(0, stored.length)).to.deep.equal(stored);
    expect(decodeVitals(stored)).to.deep.equal(troubledVitals);
    expect(decodeVitals(Buffer.concat([encoded, Buffer.of(9)]))).to.deep.equal(vitals);
  });

  it('rejects an unknown format', () => {
    expect(() => decodeVitals(Buffer.of(2, ...stored.subarray(1)))).to.throw(
      'unsupported format 2',
    );
  });
});
