import { expect } from 'chai';
import { Deferred } from '../../../lib/base/later.ts';
import { UnderWay } from '../../../lib/cluster/leadership/under-way.ts';
import { PeerError, type PeerErrorCode } from '../../../lib/cluster/transport/transport.ts';
import { Delegation } from '../../../lib/server/node/delegation.ts';
import { idOf, SmallWorld } from '../../replication/coordinator/small-world.ts';

describe('a batch that another node should run', () => {
  let world: SmallWorld;
  before(async () => {
    world = await SmallWorld.of(1, 'abc');
  });
  after(() => world.end());

  /** What the client is told when the call fails so. */
  async function told(code: PeerErrorCode, message?: string): Promise<string> {
    const { parts } = world.node('a');
    const call = (): Deferred<Buffer> => {
      const answer = new Deferred<Buffer>();
      answer.fail(new PeerError(code, message));
      return answer;
    };
    const transport = { ...parts.transport, call };
    const delegation = new Delegation({ ...parts, transport, sentUnits: new UnderWay() });
    try {
      return `answered ${await delegation.send(idOf('b'), Buffer.alloc(0))}`;
    } catch (error) {
      return (error as Error).message;
    }
  }

  it('has certainly not run if it was never sent', async () => {
    expect(await told('unreachable')).to.match(/^CLUSTERDOWN /);
    expect(await told('overloaded')).to.match(/^CLUSTERDOWN /);
  });

  it('may have run if the answer is missing', async () => {
    expect(await told('lost')).to.match(/^UNCERTAIN /);
    expect(await told('timeout')).to.match(/^UNCERTAIN /);
  });

  it('is refused in the words of that node', async () => {
    expect(await told('refused', 'CLUSTERDOWN it fills itself')).to.equal(
      'CLUSTERDOWN it fills itself',
    );
  });
});
