/** Tests the stored node identity. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import * as fc from 'fast-check';
import {
  checkRingSettings,
  decodeIdentity,
  encodeIdentity,
  type Identity,
  IdentityError,
  nodeIdBytes,
  type RingSettings,
  ringKeyBytes,
} from '../../../lib/cluster/membership/identity.ts';
import { root } from '../../support/root.ts';

const settings: RingSettings = {
  clusterName: 'carts',
  partitions: 1024,
  databases: 16,
  n: 3,
  colocatedPrefixes: '',
};

describe('node identity', () => {
  const identities = fc.record({
    nodeId: fc.uint8Array({ minLength: nodeIdBytes, maxLength: nodeIdBytes }),
    ringKey: fc.uint8Array({ minLength: ringKeyBytes, maxLength: ringKeyBytes }),
    partitions: fc.nat(16384),
    databases: fc.integer({ min: 1, max: 65535 }),
    n: fc.integer({ min: 1, max: 255 }),
    clusterName: fc.string({ unit: 'grapheme' }),
    colocatedPrefixes: fc.string({ unit: 'grapheme' }),
  });

  it('round-trips an identity through its encoding', async () => {
    await fc.assert(
      fc.property(identities, (drawn) => {
        const [nodeId, ringKey] = [Buffer.from(drawn.nodeId), Buffer.from(drawn.ringKey)];
        const identity = { ...drawn, nodeId, ringKey };
        expect(decodeIdentity(encodeIdentity(identity))).to.deep.equal(identity);
      }),
    );
  });

  it('uses version 2 only for a ring with colocated prefixes', () => {
    const stored = readFileSync(join(root, 'spec/fixtures/identity-v2'), 'utf8').trim();
    const identity = { ...settings, nodeId: Buffer.alloc(20, 1), ringKey: Buffer.alloc(32, 2) };
    const colocated = { ...identity, colocatedPrefixes: 'bull:*: {queue}s' };
    expect(decodeIdentity(Buffer.from(stored, 'hex'))).to.deep.equal(colocated);
    expect(encodeIdentity(colocated).toString('hex')).to.equal(stored);
    expect(encodeIdentity(identity)[0]).to.equal(1);
  });

  it('uses version 3 for a ring that has joined another region', () => {
    const stored = readFileSync(join(root, 'spec/fixtures/identity-v3'), 'utf8').trim();
    const keys = { nodeId: Buffer.alloc(20, 1), ringKey: Buffer.alloc(32, 2) };
    const identity = { ...settings, ...keys, regionId: 0x0a0b0c0d0e0f };
    expect(decodeIdentity(Buffer.from(stored, 'hex'))).to.deep.equal(identity);
    expect(encodeIdentity(identity).toString('hex')).to.equal(stored);
  });

  it('rejects a truncated identity', () => {
    expect(() => decodeIdentity(Buffer.alloc(0))).to.throw(IdentityError, 'format none');
    expect(() => decodeIdentity(Buffer.alloc(20, 1))).to.throw(IdentityError);
  });

  it('rejects a conflicting directive only if it was set explicitly', () => {
    const identity: Identity = {
      ...settings,
      nodeId: Buffer.alloc(nodeIdBytes),
      ringKey: Buffer.alloc(ringKeyBytes),
    };
    const changes: readonly [string, Partial<RingSettings>, RegExp][] = [
      ['cluster-name', { clusterName: 'other' }, /^cluster-name is other .* created with carts$/],
      ['partitions', { partitions: 64 }, /^partitions is 64 .* created with 1024$/],
      ['colocated-prefixes', { colocatedPrefixes: 'a:' }, /^colocated-prefixes is "a:" .* ""$/],
      ['quorum', { n: 5 }, /^N of quorum is 5 .* created with 3$/],
    ];
    for (const [given, change, message] of changes) {
      const wanted = { ...settings, ...change };
      const check = (isGiven: boolean) => () =>
        checkRingSettings(identity, wanted, (directive) => isGiven && directive === given);
      expect(check(true), given).to.throw(IdentityError, message);
      expect(check(false), given).to.not.throw();
    }
  });
});
