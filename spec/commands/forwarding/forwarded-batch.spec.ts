/**
 * Tests which node runs EXEC and MSETNX in a multi-node ring, and which state is forwarded with
 * them.
 */

import { expect } from 'chai';
import * as fc from 'fast-check';
import { peerErrorTexts } from '../../../lib/base/error-codes.ts';
import { RedisError } from '../../../lib/base/errors.ts';
import type { Session } from '../../../lib/commands/session/session.ts';
import { sha1 } from '../../../lib/redis/lua/sha1.ts';
import { FakeNode } from '../../support/fake-node.ts';

const noQuorum = '-UNAVAILABLE too few owners of a key in this transaction are reachable';

/** Two nodes of one ring. The peer coordinates the keys passed to the constructor. */
class TwoNodeRing {
  readonly home = new FakeNode({ n: 3 });
  readonly peer = new FakeNode({ n: 3, coordinator: this.home.coordinator });
  readonly session: Session;
  readonly bodies: Buffer[] = [];
  readonly peers: string[] = [];

  constructor(...peerKeys: readonly string[]) {
    for (const key of peerKeys) this.home.coordinator.coordinators.set(key, 'n2');
    this.session = this.home.connect();
    this.home.delegate = async (peer, body) => {
      this.peers.push(peer);
      const borrowed = Buffer.from(body);
      this.bodies.push(Buffer.from(body));
      const reply = this.peer.dispatcher.runForwarded(borrowed);
      borrowed.fill('#');
      return await reply;
    };
  }

  async exec(...lines: readonly string[]): Promise<unknown> {
    this.home.runSync(this.session, 'multi');
    for (const line of lines) expect(this.home.runSync(this.session, line)).to.equal('+QUEUED');
    return await this.home.run(this.session, 'exec');
  }

  run(line: string): Promise<unknown> {
    return this.home.run(this.session, line);
  }
}

describe('errors of forwarded commands', () => {
  const texts = [
    'ERR upstream said CLUSTERDOWN today',
    'CLUSTERDOWN upstream',
    peerErrorTexts.notCoordinator,
  ];
  for (const text of texts) {
    it(`relays the script error "${text}" verbatim, without a retry`, async () => {
      const { home, session, bodies } = new TwoNodeRing('p');
      const request = ['EVAL', 'return redis.error_reply(ARGV[1])', '1', 'p', text];
      const reply = await home.dispatcher.execute(
        session,
        request.map((word) => Buffer.from(word)),
      );
      expect(reply).to.include({ text });
      expect(bodies).to.have.length(1);
    });
  }
});

describe('EXEC in a multi-node ring', () => {
  it('forwards the transaction to the coordinator of its keys and relays the reply', async () => {
    const pair = new TwoNodeRing('p');
    const lines = ['SET p 41', 'INCR p', 'GET p', 'INCRBY p x', 'GET p2', 'STRLEN p'];
    pair.home.coordinator.coordinators.set('p2', 'n2');
    expect(await pair.exec(...lines)).to.deep.equal([
      '+OK',
      42,
      '42',
      '-ERR value is not an integer or out of range',
      null,
      2,
    ]);
    expect(pair.peers).to.deep.equal(['n2']);
    expect(await pair.run('GET p')).to.equal('42');
  });

  it('caches forwarded scripts locally, so that EVALSHA works after the coordinator changes', async () => {
    const pair = new TwoNodeRing('p');
    const [first, second] = [Buffer.from('return{1}'), Buffer.from('return{2}')];
    expect(await pair.exec(`EVAL ${first} 1 p`)).to.deep.equal([[1]]);
    expect(await pair.run(`EVAL_RO ${second} 1 p`)).to.deep.equal([2]);
    expect(pair.peers).to.deep.equal(['n2', 'n2']);
    pair.home.coordinator.coordinators.clear();
    expect(await pair.exec(`EVALSHA ${sha1(first)} 1 p`)).to.deep.equal([[1]]);
    expect(await pair.run(`EVALSHA ${sha1(second)} 1 p`)).to.deep.equal([2]);
  });

  it('counts commands inside a transaction or script on the coordinator, and all others locally', async () => {
    const pair = new TwoNodeRing('p');
    const countsOf = async (frame: FakeNode): Promise<readonly string[]> => {
      const text = String(await frame.run(frame.connect(), 'info commandstats'));
      return Array.from(text.matchAll(/cmdstat_(\w+):calls=([1-9])/g), ([, name, calls]) => {
        return `${name} ${calls}`;
      });
    };
    await pair.run('BITFIELD p SET u8 0 1');
    await pair.run('BITFIELD p SET x 0 1');
    await pair.run("EVAL return{redis.call('get',KEYS[1])} 1 p");
    await pair.exec('STRLEN p');
    expect(pair.peers).to.have.length(4);
    expect(await countsOf(pair.home)).to.have.members([
      'bitfield 2',
      'eval 1',
      'multi 1',
      'exec 1',
    ]);
    expect(await countsOf(pair.peer)).to.have.members(['get 1', 'strlen 1']);
    const { errors } = pair.peer.dispatcher.statistics;
    expect([pair.home.dispatcher.statistics.errors, errors]).to.deep.equal([1, 0]);
  });

  it('enforces the ACL rules of the user on a forwarded script', async () => {
    const pair = new TwoNodeRing('p');
    await pair.run('acl setuser u on nopass ~p +@all -set');
    await pair.run('auth u x');
    const call = (words: string): string => `return{redis.pcall(${words}).err}`;
    const prefix = 'ERR The user executing the script';
    expect(await pair.exec(`EVAL ${call("'set','p','1'")} 1 p`)).to.deep.equal([
      [`${prefix} can't run this command or subcommand`],
    ]);
    expect(await pair.run(`EVAL ${call("'get','x'")} 1 p`)).to.deep.equal([
      `${prefix} can't access at least one of the keys mentioned in the command arguments`,
    ]);
    expect(await pair.run("EVAL return{redis.call('append','p','1')} 1 p")).to.deep.equal([1]);
    const [last] = pair.peer.deps.connections.users.log.entries;
    expect(last).to.deep.include({ user: 'u', object: 'x', context: 'lua', count: 1 });
    expect(pair.peers).to.deep.equal(['n2', 'n2', 'n2']);
  });

  it('forwards the database, R and W of the connection', async () => {
    const pair = new TwoNodeRing('p');
    await pair.run('select 3');
    await pair.run('dyn.quorum r 1 w 3');
    const { recordedOptions } = pair.home.coordinator;
    recordedOptions.length = 0;
    expect(await pair.exec('SET p v', 'GET p')).to.deep.equal(['+OK', 'v']);
    expect(recordedOptions).to.deep.equal([{ r: 1, w: 3 }]);
    expect(await pair.run('GET p')).to.equal('v');
    await pair.run('select 0');
    expect(await pair.run('GET p')).to.equal(null);
  });

  for (const change of ['SET p 2', 'SET h 2', 'DEL p'] as const) {
    it(`rechecks watched keys on the coordinator and aborts after '${change}'`, async () => {
      const pair = new TwoNodeRing('p', 'h');
      await pair.run('SET p 1');
      await pair.run('watch p h');
      await pair.peer.run(pair.peer.connect(), change);
      expect(await pair.exec('SET p mine')).to.equal('*nil');
      await pair.run('watch p h');
      expect(await pair.exec('SET p mine')).to.deep.equal(['+OK']);
      expect(pair.peers).to.deep.equal(['n2', 'n2']);
    });
  }

  it('runs locally when this node coordinates all the keys', async () => {
    const pair = new TwoNodeRing();
    expect(await pair.exec('SET a 1', 'INCR b')).to.deep.equal(['+OK', 1]);
    expect(pair.peers).to.deep.equal([]);
  });

  it('runs key by key when no node can run the transaction, unless it watches a key', async () => {
    const pair = new TwoNodeRing('p');
    expect(await pair.exec('SET p 1', 'SET h 1', 'GET p')).to.deep.equal(['+OK', '+OK', '1']);
    await pair.run('watch h');
    expect(await pair.exec('SET p 2')).to.equal(noQuorum);
    expect(await pair.home.run(pair.home.connect(), 'GET p')).to.equal('1');
    expect(pair.peers).to.deep.equal([]);
  });

  const localCommands = [
    'select 2',
    'client id',
    'wait 0 0',
    'dyn.get p local',
    'dyn.quorum',
    'ping',
  ];
  for (const line of localCommands) {
    it(`runs locally when the transaction contains '${line}', which depends on node or connection state`, async () => {
      const pair = new TwoNodeRing('p');
      await pair.exec('SET p v', line);
      expect(pair.peers).to.deep.equal([]);
    });
  }

  it('runs locally under DYN.CONTEXT TRACK, because the tracked contexts are local', async () => {
    const pair = new TwoNodeRing('p');
    await pair.run('dyn.context track on');
    expect(await pair.exec('SET p v', 'GET p')).to.deep.equal(['+OK', 'v']);
    expect(pair.peers).to.deep.equal([]);
  });

  for (const [text, reply] of [
    ['CLUSTERDOWN need 2 replicas, 1 reachable', '-UNAVAILABLE need 2 replicas, 1 reachable'],
    ['UNCERTAIN no answer', '-UNCERTAIN no answer'],
  ] as const) {
    it(`reports a forwarding failure as ${reply}`, async () => {
      const pair = new TwoNodeRing('p');
      pair.home.delegate = () => {
        throw new RedisError(text);
      };
      expect(await pair.exec('SET p v')).to.equal(reply);
      pair.home.delegate = () => Promise.reject(new RedisError(text));
      expect(await pair.exec('SET p v')).to.equal(reply);
      expect(await pair.run('GET p')).to.equal(null);
    });
  }

  it('returns UNCERTAIN for the whole forwarded transaction when one write is uncertain', async () => {
    const pair = new TwoNodeRing('p');
    pair.home.coordinator.keyErrors.set('p', new RedisError('UNCERTAIN acknowledged by 1 of 2'));
    expect(await pair.exec('SET p v')).to.equal('-UNCERTAIN acknowledged by 1 of 2');
    expect(pair.peers).to.deep.equal(['n2']);
  });
});

describe('MSETNX in a multi-node ring', () => {
  it('runs on the coordinator of its keys', async () => {
    const pair = new TwoNodeRing('p', 'q');
    expect(await pair.run('MSETNX p 1 q 2')).to.equal(1);
    expect(await pair.run('MSETNX p 3')).to.equal(0);
    expect(await pair.run('MGET p q')).to.deep.equal(['1', '2']);
    expect(pair.peers).to.deep.equal(['n2', 'n2']);
  });

  it('is refused and writes nothing when no node can run it', async () => {
    const pair = new TwoNodeRing('p');
    expect(await pair.run('MSETNX p 1 here 2')).to.equal(noQuorum);
    expect(await pair.exec('MSETNX p 1 here 2')).to.deep.equal([noQuorum]);
    expect(await pair.run('EXISTS p here')).to.equal(0);
  });

  it('is not forwarded a second time from inside a forwarded EXEC', async () => {
    const pair = new TwoNodeRing('p', 'q');
    expect(await pair.exec('MSETNX p 1 q 2', 'MSETNX p 1')).to.deep.equal([1, 0]);
    expect(pair.peers).to.deep.equal(['n2']);
  });

  it('returns the error when forwarding fails', async () => {
    const pair = new TwoNodeRing('p');
    pair.home.delegate = () => Promise.reject(new RedisError('UNCERTAIN no answer'));
    expect(await pair.run('MSETNX p 1')).to.equal('-UNCERTAIN no answer');
  });

  it('rejects an odd number of arguments without forwarding', async () => {
    const pair = new TwoNodeRing('p');
    expect(await pair.run('MSETNX p 1 q')).to.match(/^-ERR wrong number of arguments/);
    expect(pair.peers).to.deep.equal([]);
  });
});

describe('receiving a forwarded batch', () => {
  async function sample(): Promise<Buffer> {
    const pair = new TwoNodeRing('p');
    await pair.run('watch p');
    await pair.exec('SET p v', 'GET p');
    const [body] = pair.bodies;
    if (body === undefined) throw new Error('no batch was forwarded');
    return body;
  }

  it('never raises an internal error on a corrupt or truncated batch', async () => {
    const body = await sample();
    await fc.assert(
      fc.property(
        fc.nat(body.length - 1),
        fc.integer({ min: 1, max: 255 }),
        fc.boolean(),
        async (at, flip, cut) => {
          const damaged = Buffer.from(cut ? body.subarray(0, at) : body);
          if (!cut) damaged[at] = (damaged[at] ?? 0) ^ flip;
          const run = async () => await new FakeNode({ n: 3 }).dispatcher.runForwarded(damaged);
          const outcome = await run().catch((error: unknown) => error);
          if (!Buffer.isBuffer(outcome)) expect(outcome).to.be.instanceOf(RedisError);
        },
      ),
    );
  });

  for (const line of ['SHUTDOWN', 'CONFIG GET *', 'CLIENT PAUSE 1', 'NO SUCH']) {
    it(`rejects a batch that contains '${line}'`, () => {
      const args = line.split(' ').map((word) => Buffer.from(word));
      const parts = args.flatMap((word) => [Buffer.of(word.length), word]);
      const body = Buffer.concat([Buffer.of(0, 0, 0, 0, 1, args.length), ...parts]);
      const { dispatcher } = new FakeNode({ n: 3 });
      expect(() => dispatcher.runForwarded(body)).to.throw(RedisError, /unknown command/);
    });
  }
});
