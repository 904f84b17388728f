import { expect } from 'chai';
import { Probes } from '../../../lib/cluster/gossip/probes.ts';

describe('the relays of an indirect probe', () => {
  it('include the only candidate even if all random picks miss it', () => {
    const dependencies = [
      { isConnected: () => true },
      { random: { below: () => 0 } },
      { table: { ids: ['self', 'target', 'relay'], isPresent: () => true } },
      { self: 'self' },
    ] as unknown as ConstructorParameters<typeof Probes>;
    expect(new Probes(...dependencies).pick(3, 'target')).to.deep.equal(['relay']);
  });
});
