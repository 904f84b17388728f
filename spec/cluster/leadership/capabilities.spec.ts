/** Tests how the ring's common capabilities are computed and persisted. */
import { expect } from 'chai';
import {
  type CapabilitySet,
  loadCommonCapabilities,
  localCapabilities,
  MemberCapabilities,
  saveCommonCapabilities,
} from '../../../lib/cluster/leadership/capabilities.ts';
import { VirtualTime } from '../../sim/virtual-time.ts';
import { Disk } from '../membership/stores.ts';

const [one, two] = [1, 2];

describe('MemberCapabilities', () => {
  let persisted: CapabilitySet[];

  beforeEach(() => {
    persisted = [];
  });

  const create = (common: CapabilitySet): MemberCapabilities =>
    new MemberCapabilities({
      common,
      others: () => [one, two],
      persist: (now) => persisted.push(now),
    });

  it('assumes no capabilities until a member advertises some, then uses the latest set', () => {
    const capabilities = create(0);
    expect(capabilities.of(one)).to.equal(0);
    capabilities.update(one, localCapabilities, 0);
    expect([one, two].map((member) => capabilities.of(member))).to.deep.equal([
      localCapabilities,
      0,
    ]);
    capabilities.update(one, 0, 0);
    expect(capabilities.of(one)).to.equal(0);
  });

  it('persists the common capabilities and assumes them for a member that is down', () => {
    const before = create(0);
    before.update(one, localCapabilities, 0);
    expect(persisted).to.deep.equal([]);
    before.update(two, localCapabilities, 0);
    before.update(two, localCapabilities, 0);
    expect(persisted).to.deep.equal([localCapabilities]);
    const now = create(localCapabilities);
    now.update(one, localCapabilities, 0);
    expect(now.of(two)).to.equal(localCapabilities);
    expect(persisted).to.have.length(1);
  });

  it('uses the common set reported by a peer for a member it has never heard from', () => {
    const capabilities = create(0);
    capabilities.update(one, localCapabilities, localCapabilities);
    expect(capabilities.of(two)).to.equal(localCapabilities);
    capabilities.update(two, 0, 0);
    expect([capabilities.of(two), capabilities.common]).to.deep.equal([0, 0]);
    capabilities.update(one, localCapabilities, localCapabilities);
    expect(capabilities.of(two), "a member's own report takes precedence").to.equal(0);
  });

  it('persists the common capabilities once a member that never advertised any is removed', () => {
    const members = [one, two];
    const options = { common: 0, others: () => members };
    const capabilities = new MemberCapabilities({
      ...options,
      persist: (now) => persisted.push(now),
    });
    capabilities.update(one, localCapabilities, 0);
    members.pop();
    capabilities.update(one, localCapabilities, 0);
    expect(persisted).to.deep.equal([localCapabilities]);
  });

  it('shrinks the persisted set when a member is downgraded', () => {
    const capabilities = create(localCapabilities);
    capabilities.update(two, 0, 0);
    expect(persisted).to.deep.equal([0]);
  });

  it('reads the persisted capabilities back from storage', async () => {
    const time = new VirtualTime(1);
    const disk = new Disk(time);
    await disk.open();
    expect(await time.run(loadCommonCapabilities(disk.store))).to.equal(0);
    saveCommonCapabilities(disk.store, disk.system, localCapabilities);
    await time.run(disk.store.settled());
    expect(await time.run(loadCommonCapabilities(disk.store))).to.equal(localCapabilities);
  });
});
