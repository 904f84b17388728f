/** What members can do together, and what a node still knows of that after a start. */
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

describe('the abilities of members', () => {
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

  it('are none until a member announces them, and what it announced last from then on', () => {
    const abilities = started(0);
    expect(abilities.of(one)).to.equal(0);
    abilities.hear(one, ownAbilities, 0);
    expect([one, two].map((member) => abilities.of(member))).to.deep.equal([ownAbilities, 0]);
    abilities.hear(one, 0, 0);
    expect(abilities.of(one)).to.equal(0);
  });

  it('are remembered once all have announced them, and count for one that is away', () => {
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

  it('are those that another member knows of one that was never heard', () => {
    const abilities = started(0);
    abilities.hear(one, ownAbilities, ownAbilities);
    expect(abilities.of(two)).to.equal(ownAbilities);
    abilities.hear(two, 0, 0);
    expect([abilities.of(two), abilities.common]).to.deep.equal([0, 0]);
    abilities.hear(one, ownAbilities, ownAbilities);
    expect(abilities.of(two), 'it knows better').to.equal(0);
  });

  it('are remembered although one that was given up never announced any', () => {
    const counting = [one, two];
    const options = { common: 0, others: () => counting };
    const abilities = new MemberAbilities({ ...options, remember: (now) => remembered.push(now) });
    abilities.hear(one, ownAbilities, 0);
    counting.pop();
    abilities.hear(one, ownAbilities, 0);
    expect(remembered).to.deep.equal([ownAbilities]);
  });

  it('are forgotten when a member comes back without them', () => {
    const abilities = started(ownAbilities);
    abilities.hear(two, 0, 0);
    expect(remembered).to.deep.equal([0]);
  });

  it('outlive the process', async () => {
    const time = new VirtualTime(1);
    const disk = new Disk(time);
    await disk.open();
    expect(await time.run(readCommon(disk.store))).to.equal(0);
    rememberCommon(disk.store, disk.system, ownAbilities);
    await time.run(disk.store.settled());
    expect(await time.run(readCommon(disk.store))).to.equal(ownAbilities);
  });
});
