/**
 * Tests that CLIENT treats the connections of all ring members as clients of a single Redis server.
 */
import { expect } from 'chai';
import { RedisError } from '../../../lib/base/errors.ts';
import type { MemberView } from '../../../lib/commands/core/deps.ts';
import type { Reply } from '../../../lib/redis/resp/reply.ts';
import { FakeNode, toPlainReply } from '../../support/fake-node.ts';

const member = (id: string, state: MemberView['state'] = 'up'): MemberView => ({
  ...{ id, state, name: id, host: '127.0.0.1', port: 6379, peerPort: 16379 },
  ...{ zone: '', weight: 1, partitions: 1, first: 1, pending: 0 },
});

/**
 * Creates `remote` with clients 1 and 2, and `local` with clients 3 and 4. Client 4 issues the
 * commands.
 */
function twoNodes(...directives: readonly (readonly [string, string])[]) {
  const local = new FakeNode({ n: 3, directives });
  const remote = new FakeNode({ n: 3, coordinator: local.coordinator });
  const { selfId } = local.ring;
  local.ring = { ...local.ring, members: [member(selfId), member('n2'), member('n3', 'down')] };
  local.delegate = async (peer, body) => {
    if (peer !== 'n2') throw new RedisError('CLUSTERDOWN it is away');
    return await remote.dispatcher.runForwarded(Buffer.from(body));
  };
  remote.connect();
  remote.connect();
  local.connect();
  local.connect();
  const other = local.connect();
  const session = local.connect();
  local.clients.splice(0, 2);
  return { local, remote, other, session };
}

describe('CLIENT in a multi-node ring', () => {
  it('LIST shows the clients of all members that are up', async () => {
    const { local, remote, session } = twoNodes();
    remote.runSync(remote.clients[1]?.session ?? session, 'client setname worker');
    const text = String(await local.run(session, 'client list'));
    expect(text.match(/^id=\d+/gm)).to.deep.equal(['id=3', 'id=4', 'id=1', 'id=2']);
    expect(text).to.match(/^id=2 .* name=worker .*\n$/m);
    expect(await local.run(session, 'client list id 2 3')).to.match(/^id=3 .*\nid=2 .*\n$/);
  });

  it('KILL closes connections on any member and returns their count', async () => {
    const { local, remote, other, session } = twoNodes();
    expect(await local.run(session, 'client kill id 2')).to.equal(1);
    expect(remote.clients.map(({ killed }) => killed)).to.deep.equal([undefined, 'now']);
    expect(await local.run(session, `client kill ${other.address}`)).to.equal('+OK');
    expect(local.clients[0]?.killed).to.equal('now');
    expect(await local.run(session, `client kill ${remote.clients[0]?.session.address}`)).to.equal(
      '+OK',
    );
    expect(remote.clients[0]?.killed).to.equal('now');
    expect(await local.run(session, 'client kill 10.0.0.1:1')).to.equal('-ERR No such client');
    expect(await local.run(session, 'client kill type normal')).to.equal(3);
    expect(local.clients[1]?.killed).to.equal(undefined);
  });

  it('UNBLOCK wakes a client that is blocked on another member', async () => {
    const { local, remote, session } = twoNodes();
    const waiting = remote.clients[1]?.session;
    const unblocked: unknown[] = [];
    const end = (reply: Reply) => void unblocked.push(toPlainReply(reply));
    if (waiting !== undefined) waiting.wait = { on: 'key', end };
    expect(await local.run(session, 'client unblock 2')).to.equal(1);
    expect(await local.run(session, 'client unblock 1')).to.equal(0);
    expect(unblocked).to.deep.equal(['*nil']);
  });

  it('reports syntax errors without contacting other members', () => {
    const { local, session } = twoNodes();
    expect(local.runSync(session, 'client list foo')).to.equal('-ERR syntax error');
    expect(local.runSync(session, 'client unblock 1 x')).to.match(/^-ERR CLIENT UNBLOCK reason/);
  });

  it('applies only to local connections in cluster mode', () => {
    const { local, session } = twoNodes(['cluster-enabled', 'yes']);
    expect(local.runSync(session, 'client unblock 1')).to.equal(0);
    expect(String(local.runSync(session, 'client list')).match(/^id=\d+/gm)).to.have.length(2);
  });
});
