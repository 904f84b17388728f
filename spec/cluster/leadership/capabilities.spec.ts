/** Tests how the ring's common capabilities are computed and persisted. */
import { expect } from 'chai';
import {
  type Abilities,
  MemberAbilities,
  ownAbilities,
  readCommon,
  rememberCommon,
} from '../../../lib/cluster/leadership/capabilities.ts';
import { VirtualTime } from '../../sim/virtual-time.ts';
import { Disk } from '../membership/stores.ts';

const [one, two] = [1, 2];

describe('MemberCapabilities', () => {
  let remembered: Abilities[];

  beforeEach(() => {
    remembered = [];
  });

  const started = (common: Abilities): MemberAbilities =>
    new MemberAbilities({
      common,
      others: () => [one, two],
      remember: (now) => remembered.push(now),
    });

  it('assumes no capabilities until a member advertises some, then uses the latest set', () => {
    const abilities = started(0);
    expect(abilities.of(one)).to.equal(0);
    abilities.hear(one, ownAbilities, 0);
    expect([one, two].map((member) => abilities.of(member))).to.deep.equal([ownAbilities, 0]);
    abilities.hear(one, 0, 0);
    expect(abilities.of(one)).to.equal(0);
  });

  it('persists the common capabilities and assumes them for a member that is down', () => {
    const before = started(0);
    before.hear(one, ownAbilities, 0);
    expect(remembered).to.deep.equal([]);
    before.hear(two, ownAbilities, 0);
    before.hear(two, ownAbilities, 0);
    expect(remembered).to.deep.equal([ownAbilities]);
    const now = started(ownAbilities);
    now.hear(one, ownAbilities, 0);
    expect(now.of(two)).to.equal(ownAbilities);
    expect(remembered).to.have.length(1);
  });

  it('uses the common set reported by a peer for a member it has never heard from', () => {
    const abilities = started(0);
    abilities.hear(one, ownAbilities, ownAbilities);
    expect(abilities.of(two)).to.equal(ownAbilities);
    abilities.hear(two, 0, 0);
    expect([abilities.of(two), abilities.common]).to.deep.equal([0, 0]);
    abilities.hear(one, ownAbilities, ownAbilities);
    expect(abilities.of(two), "a member's own report takes precedence").to.equal(0);
  });

  it('persists the common capabilities once a member that never advertised any is removed', () => {
    const counting = [one, two];
    const options = { common: 0, others: () => counting };
    const abilities = new MemberAbilities({ ...options, remember: (now) => remembered.push(now) });
    abilities.hear(one, ownAbilities, 0);
    counting.pop();
    abilities.hear(one, ownAbilities, 0);
    expect(remembered).to.deep.equal([ownAbilities]);
  });

  it('shrinks the persisted set when a member is downgraded', () => {
    const abilities = started(ownAbilities);
    abilities.hear(two, 0, 0);
    expect(remembered).to.deep.equal([0]);
  });

  it('reads the persisted capabilities back from storage', async () => {
    const time = new VirtualTime(1);
    const disk = new Disk(time);
    await disk.open();
    expect(await time.run(readCommon(disk.store))).to.equal(0);
    rememberCommon(disk.store, disk.system, ownAbilities);
    await time.run(disk.store.settled());
    expect(await time.run(readCommon(disk.store))).to.equal(ownAbilities);
  });
});
