/** Tests the stored node identity. */
import { expect } from 'chai';
import fc from 'fast-check';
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

const settings: RingSettings = { clusterName: 'carts', partitions: 1024, databases: 16, n: 3 };

describe('node identity', () => {
  const identities = fc.record({
    nodeId: fc.uint8Array({ minLength: nodeIdBytes, maxLength: nodeIdBytes }),
    ringKey: fc.uint8Array({ minLength: ringKeyBytes, maxLength: ringKeyBytes }),
    partitions: fc.nat(16384),
    databases: fc.integer({ min: 1, max: 65535 }),
    n: fc.integer({ min: 1, max: 255 }),
    clusterName: fc.string({ unit: 'grapheme' }),
  });

  it('round-trips an identity through its encoding', () => {
    fc.assert(
      fc.property(identities, (drawn) => {
        const [nodeId, ringKey] = [Buffer.from(drawn.nodeId), Buffer.from(drawn.ringKey)];
        const identity = { ...drawn, nodeId, ringKey };
        expect(decodeIdentity(encodeIdentity(identity))).to.deep.equal(identity);
      }),
    );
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
