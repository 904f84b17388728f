import { expect } from 'chai';
import { Deferred } from '../../../lib/base/maybe-promise.ts';
import { InFlight } from '../../../lib/cluster/leadership/in-flight.ts';
import { PeerError, type PeerErrorCode } from '../../../lib/cluster/transport/transport.ts';
import { BatchForwarder } from '../../../lib/server/node/batch-forwarder.ts';
import { nodeIdOf, ReplicationHarness } from '../../replication/coordinator/replication-harness.ts';

describe('forwarding a command batch', () => {
  let harness: ReplicationHarness;
  before(async () => {
    harness = await ReplicationHarness.of(1, 'abc');
  });
  after(() => harness.end());

  /** Returns the error that the client receives when the peer call fails with `code`. */
  async function clientErrorFor(code: PeerErrorCode, message?: string): Promise<string> {
    const { deps } = harness.node('a');
    const call = (): Deferred<Buffer> => {
      const reply = new Deferred<Buffer>();
      reply.reject(new PeerError(code, message));
      return reply;
    };
    const transport = { ...deps.transport, call };
    const forwarder = new BatchForwarder({
      ...deps,
      transport,
      forwardedTransactions: new InFlight(),
    });
    try {
      return `answered ${await forwarder.send(nodeIdOf('b'), Buffer.alloc(0))}`;
    } catch (error) {
      return (error as Error).message;
    }
  }

  it('reports CLUSTERDOWN when the batch was never sent', async () => {
    expect(await clientErrorFor('unreachable')).to.match(/^CLUSTERDOWN /);
    expect(await clientErrorFor('overloaded')).to.match(/^CLUSTERDOWN /);
  });

  it('reports UNCERTAIN when the batch was sent but no reply arrived', async () => {
    expect(await clientErrorFor('lost')).to.match(/^UNCERTAIN /);
    expect(await clientErrorFor('timeout')).to.match(/^UNCERTAIN /);
  });

  it('relays the error of a peer that rejects the batch', async () => {
    expect(await clientErrorFor('refused', 'CLUSTERDOWN it fills itself')).to.equal(
      'CLUSTERDOWN it fills itself',
    );
  });
});
