import { expect } from 'chai';
import { Deferred } from '../../../lib/base/maybe-promise.ts';
import { Failover, type FailoverDeps } from '../../../lib/replication/ordered/failover.ts';

describe('a watched call to a member that is already silent', () => {
  function outcomeWhenSilent(silent: readonly number[]) {
    const failover = new Failover({
      health: { isSilent: (member: number) => silent.includes(member) },
      ring: {
        acceptsWrites: () => true,
        isCoordinating: () => true,
        coordinatorsOf: () => [1, 2, 3],
        coordinatorOf: () => 1,
      },
    } as unknown as FailoverDeps);
    const call = new Deferred<Buffer>();
    const watched = failover.watch(1, 0, call);
    call.resolve(Buffer.from('late reply'));
    return watched.then(String, (error) => error);
  }

  it('fails at once, with an unknown outcome, if another owner can take over', async () => {
    expect(await outcomeWhenSilent([1])).to.include({ code: 'timeout', wasSent: true });
  });

  it('waits for the reply if all owners are silent', async () => {
    expect(await outcomeWhenSilent([1, 2, 3])).to.equal('late reply');
  });
});
