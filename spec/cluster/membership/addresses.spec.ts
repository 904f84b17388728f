import { expect } from 'chai';
import type { Member } from '../../../lib/cluster/gossip/member.ts';
import { MemberAddresses } from '../../../lib/cluster/membership/addresses.ts';

const at = { name: 'a', host: 'h1', port: 1, peerPort: 2 };
const moved = { name: 'a', host: 'h2', port: 3, peerPort: 4 };

describe('MemberAddresses', () => {
  let members: readonly Member[];
  let stored: number;
  let addresses: MemberAddresses;

  beforeEach(() => {
    members = [
      { id: 'a', ...at, zone: 'west', weight: 5 },
      { id: 'left', ...at, host: 'h3', zone: '', weight: 1 },
    ];
    stored = 0;
    addresses = new MemberAddresses({
      get members() {
        return members;
      },
      isActive: (id) => id !== 'left',
      updateMember: (member) => {
        stored += 1;
        members = members.map((known) => (known.id === member.id ? member : known));
      },
    });
  });

  it("accepts a member's announced address but keeps the layout's zone and weight", () => {
    addresses.update('a', { ...moved, ...{ zone: 'east', weight: 9 } });
    expect(addresses.of('a')).to.deep.equal({ id: 'a', ...moved, zone: 'west', weight: 5 });
  });

  it('stores only changed addresses and ignores non-members', () => {
    addresses.update('a', at);
    addresses.update('stranger', moved);
    expect(stored).to.equal(0);
    addresses.update('a', moved);
    addresses.update('a', moved);
    expect(stored).to.equal(1);
  });

  it('keeps the known host when an announcement has none', () => {
    addresses.update('a', { ...moved, host: '' });
    expect(addresses.of('a')?.host).to.equal('h1');
  });

  it("ignores announcements while two processes share a member's ID", () => {
    addresses.distrust('a');
    addresses.update('a', moved);
    expect(addresses.of('a')?.host).to.equal('h1');
    expect([addresses.trustAgain('a'), addresses.trustAgain('a')]).to.deep.equal([true, false]);
    addresses.update('a', moved);
    expect(addresses.of('a')?.host).to.equal('h2');
  });

  it('frees the address of a member that is no longer in any layout', () => {
    expect(addresses.memberAt({ host: 'h1', port: 2 })?.id).to.equal('a');
    expect(addresses.memberAt({ host: 'h3', port: 2 })).to.equal(undefined);
    expect(addresses.memberAt(undefined)).to.equal(undefined);
  });
});
