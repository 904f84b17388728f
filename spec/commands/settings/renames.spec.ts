import { expect } from 'chai';
import { ConfigError } from '../../../lib/server/config/config.ts';
import { FakeNode } from '../../support/fake-node.ts';

describe('rename-command', () => {
  it('reports a disabled command as unknown', () => {
    const frame = new FakeNode({ directives: [['rename-command', 'FLUSHALL', '']] });
    const session = frame.connect();
    expect(frame.runSync(session, 'flushall')).to.match(/^-ERR unknown command 'flushall'/);
    expect(frame.runSync(session, 'command info flushall')).to.deep.equal([null]);
    expect(frame.runSync(session, 'flushdb')).to.equal('+OK');
  });

  it('accepts a renamed command only under its new name', async () => {
    const directives = [
      ['rename-command', 'config', 'Admin-7f3a'],
      ['RENAME-COMMAND', 'SET', 'put'],
      ['rename-command', 'BGSAVE', ''],
    ] as const;
    const frame = new FakeNode({ directives });
    const session = frame.connect();
    expect(frame.runSync(session, 'ADMIN-7F3A get port')).to.deep.equal({ port: '6379' });
    expect(frame.runSync(session, 'config get port')).to.match(/^-ERR unknown command 'config'/);
    expect(await frame.run(session, 'put k v')).to.equal('+OK');
    frame.runSync(session, 'multi');
    expect(frame.runSync(session, 'put k w')).to.equal('+QUEUED');
    expect(await frame.run(session, 'exec')).to.deep.equal(['+OK']);
    expect(await frame.run(session, 'get k')).to.equal('w');
  });

  it('forwards a renamed command to peers under its original name', async () => {
    const directives = [
      ['rename-command', 'incr', 'add'],
      ['rename-command', 'xinfo', 'about'],
    ] as const;
    const origin = new FakeNode({ n: 3, directives });
    const { coordinator } = origin;
    const peer = new FakeNode({ n: 3, coordinator, directives: [['rename-command', 'incr', '']] });
    coordinator.coordinators.set('k', 'n2');
    origin.delegate = async (_, body) => await peer.dispatcher.runForwarded(body);
    const session = origin.connect();
    origin.runSync(session, 'multi');
    origin.runSync(session, 'add k');
    expect(await origin.run(session, 'exec')).to.deep.equal([1]);
    expect(await origin.run(session, 'about groups k')).to.match(/^-WRONGTYPE/);
    expect(peer.runSync(peer.connect(), 'incr k')).to.match(/^-ERR unknown command/);
  });

  it('does not let a read-only script publish under an alias', async () => {
    const frame = new FakeNode({ directives: [['rename-command', 'publish', 'emit']] });
    const reply = await frame.run(frame.connect(), "eval_ro return(redis.call('emit','c','m')) 0");
    expect(reply).to.match(/^-ERR Write commands are not allowed from read-only scripts/);
  });

  it('applies renames inside scripts, whichever node runs them', async () => {
    const directives = [
      ['rename-command', 'incr', 'add'],
      ['rename-command', 'append', ''],
      ['rename-command', 'eval', 'run'],
    ] as const;
    const origin = new FakeNode({ n: 3, directives });
    const { coordinator } = origin;
    const peer = new FakeNode({ n: 3, coordinator, directives });
    coordinator.coordinators.set('far', 'n2');
    origin.delegate = async (_, body) => await peer.dispatcher.runForwarded(body);
    const session = origin.connect();
    const call = (words: string, key: string): Promise<unknown> =>
      origin.run(session, `run return{redis.pcall(${words})} 1 ${key}`);
    const unknown = /^-ERR Unknown Redis command called from script/;
    for (const key of ['near', 'far']) {
      expect(await call(`'add',KEYS[1]`, key)).to.deep.equal([1]);
      expect(await call(`'append',KEYS[1],'x'`, key))
        .to.have.nested.property('0')
        .match(unknown);
    }
    await origin.run(session, 'acl setuser u on nopass ~* +@all -set');
    await origin.run(session, 'auth u x');
    const denied = /^-ERR The user executing the script/;
    expect(await call(`'set',KEYS[1],'x'`, 'far'))
      .to.have.nested.property('0')
      .match(denied);
  });

  it('keeps renamed and disabled commands available internally for SAVE and HELP', async () => {
    const frame = new FakeNode({
      directives: [
        ['rename-command', 'function', ''],
        ['rename-command', 'dump', ''],
        ['rename-command', 'config', 'admin'],
      ],
    });
    const session = frame.connect();
    await frame.run(session, 'set k v');
    expect(await frame.run(session, 'save')).to.equal('+OK');
    expect(frame.runSync(session, 'admin help'))
      .to.have.nested.property('0')
      .match(/^\+CONFIG /);
  });

  it('rejects a new name that another command already has', () => {
    const createWithDuplicate = () =>
      new FakeNode({ directives: [['rename-command', 'get', 'SET']] });
    expect(createWithDuplicate).to.throw(ConfigError, /a command named SET already exists/);
  });
});
