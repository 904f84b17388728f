/** Tests that clients stay connected while the underlying node is replaced. */
import { expect } from 'chai';
import { Deferred } from '../../../lib/base/maybe-promise.ts';
import { SwitchingDispatch } from '../../../lib/commands/dispatch/switching-dispatch.ts';
import { FakeNode, toPlainReply } from '../../support/fake-node.ts';

const loading = '-LOADING Redis is loading the dataset in memory';

describe('SwitchingDispatch', () => {
  it('routes requests to the current node, and replies LOADING during a switch', async () => {
    const [first, second] = [new FakeNode(), new FakeNode()];
    const session = first.connect();
    const dispatch = new SwitchingDispatch();
    await dispatch.switchTo(Promise.resolve({ dispatch: first.dispatcher }));
    const run = async (line: string): Promise<unknown> =>
      toPlainReply(
        await dispatch.execute(
          session,
          line.split(' ').map((word) => Buffer.from(word)),
        ),
      );
    expect(await run('set a 1')).to.equal('+OK');
    expect(dispatch.overlaps(session, [Buffer.from('get'), Buffer.from('a')])).to.equal(true);
    const next = new Deferred<{ readonly dispatch: FakeNode['dispatcher'] }>();
    const switched = dispatch.switchTo(Promise.resolve(next));
    expect(await run('get a'), 'during the switch').to.equal(loading);
    dispatch.prefetch([[Buffer.from('get'), Buffer.from('a')]]);
    expect(dispatch.overlaps(session, [Buffer.from('get'), Buffer.from('a')])).to.equal(false);
    const node = { dispatch: second.dispatcher, name: 'second' };
    next.resolve(node);
    expect(await switched).to.equal(node);
    expect(await run('get a')).to.equal(null);
    expect(await run('set a 2')).to.equal('+OK');
    expect(first.runSync(session, 'get a')).to.equal('1');
  });

  it('keeps replying LOADING when the new node fails to start', async () => {
    const frame = new FakeNode();
    const dispatch = new SwitchingDispatch();
    await dispatch.switchTo(Promise.resolve({ dispatch: frame.dispatcher }));
    const error = new Error('it cannot');
    const switched = await dispatch
      .switchTo(Promise.reject(error))
      .catch((caught: unknown) => caught);
    expect(switched).to.equal(error);
    const reply = await dispatch.execute(frame.connect(), [Buffer.from('ping')]);
    expect(toPlainReply(reply)).to.equal(loading);
  });
});
