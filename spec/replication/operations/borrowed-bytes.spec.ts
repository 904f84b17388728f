import { expect } from 'chai';
import { isPromise, type MaybePromise } from '../../../lib/base/maybe-promise.ts';
import type { Session } from '../../../lib/commands/session/session.ts';
import type { Reply } from '../../../lib/redis/resp/reply.ts';
import { SimNode } from '../../sim/sim-node.ts';
import { toPlainReply } from '../../support/fake-node.ts';

/** Starts a request and immediately overwrites its buffers, as the server does in the next tick. */
function execute(
  node: SimNode,
  session: Session,
  ...words: readonly string[]
): MaybePromise<Reply> {
  const args = words.map((word) => Buffer.from(word));
  const result = node.execute(session, args);
  for (const arg of args) arg.fill('#');
  return result;
}

describe('borrowed request buffers', () => {
  it('are copied by every operation that outlives the current tick', async () => {
    for (let seed = 1; seed <= 12; seed += 1) {
      // The seed determines which reads of the simulated disk complete synchronously.
      const node = await new SimNode(seed).start();
      for (const key of ['plain', 'appended', 'put', 'read']) await node.run('SET', key, 'old');
      node.crash('process');
      await node.start();

      const batch = node.session();
      const results = [
        execute(node, node.session(), 'SET', 'plain', 'new'),
        execute(node, node.session(), 'APPEND', 'appended', '+new'),
        execute(node, node.session(), 'DYN.PUT', 'put', '', 'new'),
        execute(node, node.session(), 'GET', 'read'),
        execute(node, batch, 'MULTI'),
        execute(node, batch, 'SET', 'in-batch', 'new'),
        execute(node, batch, 'EXEC'),
        // EXEC holds its slot lock until it has read its keys, so these requests take the queuing
        // path.
        execute(node, node.session(), 'SET', 'behind', 'new'),
        execute(node, node.session(), 'DYN.PUT', 'put behind', '', 'new'),
        execute(node, node.session(), 'GET', 'read'),
      ];
      await node.time.run(Promise.all(results.filter(isPromise)));
      expect(String(await results.at(-1))).to.equal('old');

      const keys = ['plain', 'appended', 'put', 'in-batch', 'behind', 'put behind'];
      const expected = ['new', 'old+new', 'new', 'new', 'new', 'new'];
      expect(await node.run('MGET', ...keys), `seed ${seed}`).to.deep.equal(expected);
    }
  });

  it('are copied when the reply includes a key from the request', async () => {
    const node = await new SimNode(1).start();
    await node.run('RPUSH', 'list', 'item');
    await node.run('ZADD', 'scores', 1, 'member');
    await node.run('XADD', 'stream', '1-1', 'n', '1');
    await node.run('XGROUP', 'CREATE', 'stream', 'g', 0);
    const results = [
      execute(node, node.session(), 'LMPOP', '1', 'list', 'LEFT'),
      execute(node, node.session(), 'ZMPOP', '1', 'scores', 'MIN'),
      execute(node, node.session(), 'XREADGROUP', 'GROUP', 'g', 'c', 'STREAMS', 'stream', '>'),
    ];
    const replies = results.map(async (result) => toPlainReply(await node.time.run(result)));
    expect(await Promise.all(replies)).to.deep.equal([
      ['list', ['item']],
      ['scores', [['member', { value: 1 }]]],
      [['stream', [['1-1', ['n', '1']]]]],
    ]);
  });
});

describe('values read from the cache', () => {
  it('are unchanged in an EXEC or MGET reply when a later command overwrites the key', async () => {
    const node = await new SimNode(1).start();
    const session = node.session();
    await node.run('SET', 'a', 'old value');
    await node.run('SET', 'b', 'old value');
    await node.time.run(node.begin(session, 'MULTI'));
    for (const words of [
      ['GET', 'a'],
      ['GETRANGE', 'a', 0, 2],
      ['MGET', 'a', 'b'],
      // A value of the same length reuses the cache memory of the old value.
      ['SET', 'a', 'new value'],
    ]) {
      await node.time.run(node.begin(session, ...words));
    }
    const results = await node.time.run(node.begin(session, 'EXEC'));
    expect(await node.run('GET', 'a')).to.equal('new value');
    const expected = ['old value', 'old', ['old value', 'old value'], '+OK'];
    expect(results).to.deep.equal(expected);
  });
});
