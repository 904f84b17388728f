import { expect } from 'chai';
import type { Member } from '../../../lib/cluster/gossip/member.ts';
import { Addresses } from '../../../lib/cluster/membership/addresses.ts';

const at = { name: 'a', host: 'h1', port: 1, peerPort: 2 };
const moved = { name: 'a', host: 'h2', port: 3, peerPort: 4 };

describe('where a member is', () => {
  let members: readonly Member[];
  let stored: number;
  let addresses: Addresses;

  beforeEach(() => {
    members = [
      { id: 'a', ...at, zone: 'west', weight: 5 },
      { id: 'left', ...at, host: 'h3', zone: '', weight: 1 },
    ];
    stored = 0;
    addresses = new Addresses({
      get members() {
        return members;
      },
      isActive: (id) => id !== 'left',
      noteMember: (member) => {
        stored += 1;
        members = members.map((known) => (known.id === member.id ? member : known));
      },
    });
  });

  it('is what it says itself, but its zone and weight are those of the layout', () => {
    addresses.hear('a', { ...moved, ...{ zone: 'east', weight: 9 } });
    expect(addresses.of('a')).to.deep.equal({ id: 'a', ...moved, zone: 'west', weight: 5 });
  });

  it('is stored only when it is news, and never of a stranger', () => {
    addresses.hear('a', at);
    addresses.hear('stranger', moved);
    expect(stored).to.equal(0);
    addresses.hear('a', moved);
    addresses.hear('a', moved);
    expect(stored).to.equal(1);
  });

  it('is where it was if it says no host', () => {
    addresses.hear('a', { ...moved, host: '' });
    expect(addresses.of('a')?.host).to.equal('h1');
  });

  it('is not believed while two processes run as it', () => {
    addresses.distrust('a');
    addresses.hear('a', moved);
    expect(addresses.of('a')?.host).to.equal('h1');
    expect([addresses.trustAgain('a'), addresses.trustAgain('a')]).to.deep.equal([true, false]);
    addresses.hear('a', moved);
    expect(addresses.of('a')?.host).to.equal('h2');
  });

  it('is free for another node once no layout has the member', () => {
    expect(addresses.memberAt({ host: 'h1', port: 2 })?.id).to.equal('a');
    expect(addresses.memberAt({ host: 'h3', port: 2 })).to.equal(undefined);
    expect(addresses.memberAt(undefined)).to.equal(undefined);
  });
});
