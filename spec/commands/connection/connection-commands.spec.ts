import { expect } from 'chai';
import { FakeNode } from '../../support/fake-node.ts';

describe('PING during an outage', () => {
  it('returns the outage error until the node recovers', () => {
    const harness = new FakeNode();
    const session = harness.connect();
    harness.outage = 'MISCONF the disk is full';
    expect(harness.runSync(session, 'ping')).to.equal('-MISCONF the disk is full');
    expect(harness.runSync(session, 'echo x')).to.equal('x');
    harness.outage = undefined;
    expect(harness.runSync(session, 'ping')).to.equal('+PONG');
  });
});

describe('HELLO', () => {
  it('returns server information and switches the protocol version', () => {
    const harness = new FakeNode();
    const session = harness.connect();
    expect(harness.runSync(session, 'hello 3 setname me')).to.deep.equal({
      server: 'redis',
      version: '7.0.15',
      proto: 3,
      id: 1,
      mode: 'standalone',
      role: 'master',
      modules: [],
    });
    expect([session.protocol, session.name]).to.deep.equal([3, 'me']);
    expect(harness.runSync(session, 'hello')).to.include({ proto: 3 });
    expect(harness.runSync(session, 'hello 2')).to.include({ proto: 2 });
  });

  const errorCases = [
    ['hello 4', '-NOPROTO unsupported protocol version'],
    ['hello 1', '-NOPROTO unsupported protocol version'],
    ['hello x', '-ERR Protocol version is not an integer or out of range'],
    ['hello 3 foo', "-ERR Syntax error in HELLO option 'foo'"],
    ['hello 3 auth a', "-ERR Syntax error in HELLO option 'auth'"],
    ['hello 3 SETNAME', "-ERR Syntax error in HELLO option 'SETNAME'"],
    ['hello 3 auth other x', '-WRONGPASS invalid username-password pair or user is disabled.'],
  ] as const;
  for (const [line, text] of errorCases) {
    it(`rejects '${line}' without changing the protocol version`, () => {
      const harness = new FakeNode();
      const session = harness.connect();
      expect(harness.runSync(session, line)).to.equal(text);
      expect(session.protocol).to.equal(2);
    });
  }

  it('requires authentication when a password is set, and accepts it through the AUTH option', () => {
    const harness = new FakeNode({ password: 'secret' });
    const session = harness.connect();
    expect(harness.runSync(session, 'hello 3')).to.match(
      /^-NOAUTH HELLO must be called with the client/,
    );
    expect(harness.runSync(session, 'hello 3 auth default wrong')).to.match(/^-WRONGPASS/);
    expect(session.protocol).to.equal(2);
    expect(harness.runSync(session, 'hello 3 auth default secret setname me')).to.include({
      proto: 3,
    });
    expect(session.authenticated).to.equal(true);
  });

  it('does not authenticate the client when SETNAME contains a space', () => {
    const harness = new FakeNode({ password: 'secret' });
    const session = harness.connect();
    const reply = harness.runSync(
      session,
      'hello',
      '3',
      'auth',
      'default',
      'secret',
      'setname',
      'a b',
    );
    expect(reply).to.match(/^-ERR Client names cannot contain spaces/);
    expect(session.authenticated).to.equal(false);
  });
});

describe('AUTH', () => {
  it('accepts the password with or without the username "default"', () => {
    for (const line of ['auth secret', 'auth default secret']) {
      const harness = new FakeNode({ password: 'secret' });
      const session = harness.connect();
      expect(harness.runSync(session, line)).to.equal('+OK');
      expect(session.authenticated).to.equal(true);
    }
  });

  it('rejects wrong credentials without logging out an authenticated client', () => {
    const harness = new FakeNode({ password: 'secret' });
    const session = harness.connect();
    for (const line of ['auth wrong', 'auth other secret', 'auth default secret2']) {
      expect(harness.runSync(session, line)).to.equal(
        '-WRONGPASS invalid username-password pair or user is disabled.',
      );
    }
    expect(session.authenticated).to.equal(false);
    harness.runSync(session, 'auth secret');
    harness.runSync(session, 'auth wrong');
    expect(session.authenticated).to.equal(true);
  });

  it('rejects AUTH without a username when no password is configured', () => {
    const harness = new FakeNode();
    const session = harness.connect();
    expect(harness.runSync(session, 'auth x')).to.match(/^-ERR AUTH <password> called without any/);
    expect(harness.runSync(session, 'auth default anything')).to.equal('+OK');
    expect(harness.runSync(session, 'auth a b c')).to.equal('-ERR syntax error');
  });
});

describe('connection commands', () => {
  it('PING and ECHO return their argument', () => {
    const harness = new FakeNode();
    const session = harness.connect();
    expect(harness.runSync(session, 'ping hi')).to.equal('hi');
    expect(harness.runSync(session, 'echo hi')).to.equal('hi');
    expect(harness.runSync(session, 'ping a b')).to.equal(
      "-ERR wrong number of arguments for 'ping' command",
    );
  });

  it('QUIT replies OK and closes the connection, even before authentication', () => {
    const harness = new FakeNode({ password: 'secret' });
    const session = harness.connect();
    expect(harness.runSync(session, 'quit')).to.equal('+OK');
    expect(session.closing).to.equal(true);
  });

  it('SELECT accepts only valid database indexes', () => {
    const harness = new FakeNode();
    const session = harness.connect();
    expect(harness.runSync(session, 'select 15')).to.equal('+OK');
    expect(session.db).to.equal(15);
    expect(harness.runSync(session, 'select 16')).to.equal('-ERR DB index is out of range');
    expect(harness.runSync(session, 'select x')).to.equal(
      '-ERR value is not an integer or out of range',
    );
    expect(session.db).to.equal(15);
  });

  it('RESET clears the connection state and requires authentication again', async () => {
    const harness = new FakeNode({ password: 'secret' });
    const session = harness.connect();
    const lines = ['hello 3 auth default secret setname me', 'select 3', 'watch k', 'multi'];
    for (const line of lines) await harness.run(session, line);
    expect(harness.runSync(session, 'reset')).to.equal('+RESET');
    const { protocol, name, db, queue, watched, authenticated } = session;
    expect({ protocol, name, db, queue, authenticated }).to.deep.equal({
      protocol: 2,
      name: '',
      db: 0,
      queue: undefined,
      authenticated: false,
    });
    expect(watched.size).to.equal(0);
  });

  it('RESET replies even after CLIENT REPLY OFF', () => {
    const harness = new FakeNode();
    const session = harness.connect();
    harness.runSync(session, 'client reply off');
    expect(harness.runSync(session, 'reset')).to.equal('+RESET');
  });
});
