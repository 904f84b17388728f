import { expect } from 'chai';
import { Deferred } from '../../../lib/base/later.ts';
import { InFlight } from '../../../lib/cluster/leadership/under-way.ts';
import { PeerError, type PeerErrorCode } from '../../../lib/cluster/transport/transport.ts';
import { BatchForwarder } from '../../../lib/server/node/delegation.ts';
import { idOf, SmallWorld } from '../../replication/coordinator/small-world.ts';

describe('forwarding a command batch', () => {
  let world: SmallWorld;
  before(async () => {
    world = await SmallWorld.of(1, 'abc');
  });
  after(() => world.end());

  /** Returns the error that the client receives when the peer call fails with `code`. */
  async function told(code: PeerErrorCode, message?: string): Promise<string> {
    const { parts } = world.node('a');
    const call = (): Deferred<Buffer> => {
      const answer = new Deferred<Buffer>();
      answer.reject(new PeerError(code, message));
      return answer;
    };
    const transport = { ...parts.transport, call };
    const delegation = new BatchForwarder({ ...parts, transport, sentUnits: new InFlight() });
    try {
      return `answered ${await delegation.send(idOf('b'), Buffer.alloc(0))}`;
    } catch (error) {
      return (error as Error).message;
    }
  }

  it('reports CLUSTERDOWN when the batch was never sent', async () => {
    expect(await told('unreachable')).to.match(/^CLUSTERDOWN /);
    expect(await told('overloaded')).to.match(/^CLUSTERDOWN /);
  });

  it('reports UNCERTAIN when the batch was sent but no reply arrived', async () => {
    expect(await told('lost')).to.match(/^UNCERTAIN /);
    expect(await told('timeout')).to.match(/^UNCERTAIN /);
  });

  it('relays the error of a peer that rejects the batch', async () => {
    expect(await told('refused', 'CLUSTERDOWN it fills itself')).to.equal(
      'CLUSTERDOWN it fills itself',
    );
  });
});
