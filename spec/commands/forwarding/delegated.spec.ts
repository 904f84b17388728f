/** EXEC and MSETNX over a ring: where they run, and what travels. */
import { expect } from 'chai';
import fc from 'fast-check';
import { wireText } from '../../../lib/base/error-codes.ts';
import { RedisError } from '../../../lib/base/errors.ts';
import type { Session } from '../../../lib/commands/session/session.ts';
import { sha1 } from '../../../lib/redis/lua/sha1.ts';
import { Frame } from '../../support/fake-ports.ts';

/** Two nodes of one ring. Keys whose name begins with p are coordinated by the peer. */
class Pair {
  readonly home = new Frame({ n: 3 });
  readonly peer = new Frame({ n: 3, coordinator: this.home.coordinator });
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
      const answer = this.peer.dispatcher.runDelegated(borrowed);
      borrowed.fill('#');
      return await answer;
    };
  }

  async exec(...lines: readonly string[]): Promise<unknown> {
    this.home.now(this.session, 'multi');
    for (const line of lines) expect(this.home.now(this.session, line)).to.equal('+QUEUED');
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
    wireText.notCoordinator,
  ];
  for (const text of texts) {
    it(`relays the script error "${text}" verbatim, without a retry`, async () => {
      const { home, session, bodies } = new Pair('p');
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

describe('EXEC over a ring', () => {
  it('runs at the coordinator of all its keys, and answers what that answered', async () => {
    const pair = new Pair('p');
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

  it('leaves the scripts in it known here, for EVALSHA when that node is gone', async () => {
    const pair = new Pair('p');
    const [first, second] = [Buffer.from('return{1}'), Buffer.from('return{2}')];
    expect(await pair.exec(`EVAL ${first} 1 p`)).to.deep.equal([[1]]);
    expect(await pair.run(`EVAL_RO ${second} 1 p`)).to.deep.equal([2]);
    expect(pair.peers).to.deep.equal(['n2', 'n2']);
    pair.home.coordinator.coordinators.clear();
    expect(await pair.exec(`EVALSHA ${sha1(first)} 1 p`)).to.deep.equal([[1]]);
    expect(await pair.run(`EVALSHA ${sha1(second)} 1 p`)).to.deep.equal([2]);
  });

  it('counts each command once: those of a transaction or script there, all others here', async () => {
    const pair = new Pair('p');
    const countsOf = async (frame: Frame): Promise<readonly string[]> => {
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

  it('lets scripts do there what their user may do, and no more', async () => {
    const pair = new Pair('p');
    await pair.run('acl setuser u on nopass ~p +@all -set');
    await pair.run('auth u x');
    const call = (words: string): string => `return{redis.pcall(${words}).err}`;
    const mine = 'ERR The user executing the script';
    expect(await pair.exec(`EVAL ${call("'set','p','1'")} 1 p`)).to.deep.equal([
      [`${mine} can't run this command or subcommand`],
    ]);
    expect(await pair.run(`EVAL ${call("'get','x'")} 1 p`)).to.deep.equal([
      `${mine} can't access at least one of the keys mentioned in the command arguments`,
    ]);
    expect(await pair.run("EVAL return{redis.call('append','p','1')} 1 p")).to.deep.equal([1]);
    const [last] = pair.peer.ports.connections.users.log.entries;
    expect(last).to.deep.include({ user: 'u', object: 'x', context: 'lua', count: 1 });
    expect(pair.peers).to.deep.equal(['n2', 'n2', 'n2']);
  });

  it('keeps scripts of such a user from members that would not check them', async () => {
    const pair = new Pair('p');
    const requireAll = (_: string, what: string): never => {
      throw new RedisError(`ERR ${what} has to wait`);
    };
    Object.assign(pair.home.ports.cluster, { members: { allCan: () => false, requireAll } });
    await pair.run('acl setuser u on nopass ~p +@all');
    await pair.run('auth u x');
    expect(await pair.run('EVAL return{1} 1 p')).to.equal(
      '-ERR a script of a user with limits has to wait',
    );
    expect(await pair.run('GET p')).to.equal(null);
    expect(pair.peers).to.deep.equal([]);
  });

  it('hands db, R and W of the connection on', async () => {
    const pair = new Pair('p');
    await pair.run('select 3');
    await pair.run('dyn.quorum r 1 w 3');
    const { asked } = pair.home.coordinator;
    asked.length = 0;
    expect(await pair.exec('SET p v', 'GET p')).to.deep.equal(['+OK', 'v']);
    expect(asked).to.deep.equal([{ r: 1, w: 3 }]);
    expect(await pair.run('GET p')).to.equal('v');
    await pair.run('select 0');
    expect(await pair.run('GET p')).to.equal(null);
  });

  for (const change of ['SET p 2', 'SET h 2', 'DEL p'] as const) {
    it(`has what is watched rechecked there: null after '${change}'`, async () => {
      const pair = new Pair('p', 'h');
      await pair.run('SET p 1');
      await pair.run('watch p h');
      await pair.peer.run(pair.peer.connect(), change);
      expect(await pair.exec('SET p mine')).to.equal('*nil');
      await pair.run('watch p h');
      expect(await pair.exec('SET p mine')).to.deep.equal(['+OK']);
      expect(pair.peers).to.deep.equal(['n2', 'n2']);
    });
  }

  it('runs here where this node coordinates all its keys', async () => {
    const pair = new Pair();
    expect(await pair.exec('SET a 1', 'INCR b')).to.deep.equal(['+OK', 1]);
    expect(pair.peers).to.deep.equal([]);
  });

  it('runs here, holding nothing, where no node coordinates all', async () => {
    const pair = new Pair('p');
    let held = 0;
    const { coordinator } = pair.home;
    const exclusive = coordinator.exclusive.bind(coordinator);
    coordinator.exclusive = (db, keys, body) => {
      held += 1;
      return exclusive(db, keys, body);
    };
    await pair.run('watch h');
    expect(await pair.exec('SET p 1', 'SET h 1', 'GET p')).to.deep.equal(['+OK', '+OK', '1']);
    await pair.run('watch h');
    await pair.home.run(pair.home.connect(), 'SET h 2');
    expect(await pair.exec('SET p 2')).to.equal('*nil');
    expect([pair.peers, held]).to.deep.equal([[], 0]);
  });

  const staying = ['select 2', 'client id', 'wait 0 0', 'dyn.get p local', 'dyn.quorum', 'ping'];
  for (const line of staying) {
    it(`runs here with '${line}', which speaks of this node or connection`, async () => {
      const pair = new Pair('p');
      await pair.exec('SET p v', line);
      expect(pair.peers).to.deep.equal([]);
    });
  }

  it('runs here under TRACK, whose contexts are here', async () => {
    const pair = new Pair('p');
    await pair.run('dyn.context track on');
    expect(await pair.exec('SET p v', 'GET p')).to.deep.equal(['+OK', 'v']);
    expect(pair.peers).to.deep.equal([]);
  });

  for (const [text, answer] of [
    ['CLUSTERDOWN need 2 replicas, 1 reachable', '-UNAVAILABLE need 2 replicas, 1 reachable'],
    ['UNCERTAIN no answer', '-UNCERTAIN no answer'],
  ] as const) {
    it(`answers the failure of the hop: ${answer}`, async () => {
      const pair = new Pair('p');
      pair.home.delegate = () => {
        throw new RedisError(text);
      };
      expect(await pair.exec('SET p v')).to.equal(answer);
      pair.home.delegate = () => Promise.reject(new RedisError(text));
      expect(await pair.exec('SET p v')).to.equal(answer);
      expect(await pair.run('GET p')).to.equal(null);
    });
  }

  it('is UNCERTAIN when the answer cannot be read', async () => {
    const pair = new Pair('p');
    pair.home.delegate = () => Buffer.of(99);
    expect(await pair.exec('SET p v')).to.match(/^-UNCERTAIN the answer .* cannot be read/);
  });

  it('is UNCERTAIN as a whole when a write of it is, at the peer too', async () => {
    const pair = new Pair('p');
    pair.home.coordinator.refuse.set('p', new RedisError('UNCERTAIN acknowledged by 1 of 2'));
    expect(await pair.exec('SET p v')).to.equal('-UNCERTAIN acknowledged by 1 of 2');
    expect(pair.peers).to.deep.equal(['n2']);
  });
});

describe('what is to run here', () => {
  for (const [what, answer] of [
    ['EXEC', [1]],
    ['MSETNX', 1],
  ] as const) {
    it(`is sent to the new owners of its keys if those have changed before it began: ${what}`, async () => {
      const pair = new Pair();
      const { units, coordinator } = pair.home;
      units.ownersChange = () => coordinator.coordinators.set('p', 'n2');
      const told = what === 'EXEC' ? pair.exec('INCR p') : pair.run('MSETNX p 1');
      expect(await told).to.deep.equal(answer);
      expect(pair.peers).to.deep.equal(['n2']);
    });
  }
});

describe('MSETNX over a ring', () => {
  it('runs at the coordinator of all its keys', async () => {
    const pair = new Pair('p', 'q');
    expect(await pair.run('MSETNX p 1 q 2')).to.equal(1);
    expect(await pair.run('MSETNX p 3')).to.equal(0);
    expect(await pair.run('MGET p q')).to.deep.equal(['1', '2']);
    expect(pair.peers).to.deep.equal(['n2', 'n2']);
  });

  it('is CROSSSLOT where no node coordinates all, and writes nothing', async () => {
    const pair = new Pair('p');
    const crossSlot =
      '-CROSSSLOT no node owns all keys of this command: give them one {hash tag} in their names';
    expect(await pair.run('MSETNX p 1 here 2')).to.equal(crossSlot);
    expect(await pair.exec('MSETNX p 1 here 2')).to.deep.equal([crossSlot]);
    expect(await pair.run('EXISTS p here')).to.equal(0);
  });

  it('does not travel again from within an EXEC that has', async () => {
    const pair = new Pair('p', 'q');
    expect(await pair.exec('MSETNX p 1 q 2', 'MSETNX p 1')).to.deep.equal([1, 0]);
    expect(pair.peers).to.deep.equal(['n2']);
  });

  it('answers the failure of the hop', async () => {
    const pair = new Pair('p');
    pair.home.delegate = () => Promise.reject(new RedisError('UNCERTAIN no answer'));
    expect(await pair.run('MSETNX p 1')).to.equal('-UNCERTAIN no answer');
  });

  it('refuses an odd number of arguments before it asks where', async () => {
    const pair = new Pair('p');
    expect(await pair.run('MSETNX p 1 q')).to.match(/^-ERR wrong number of arguments/);
    expect(pair.peers).to.deep.equal([]);
  });
});

describe('a batch from a peer', () => {
  async function sample(): Promise<Buffer> {
    const pair = new Pair('p');
    await pair.run('watch p');
    await pair.exec('SET p v', 'GET p');
    const [body] = pair.bodies;
    if (body === undefined) throw new Error('nothing has travelled');
    return body;
  }

  it('is refused when it is damaged, and never a fault', async () => {
    const body = await sample();
    await fc.assert(
      fc.asyncProperty(
        fc.nat(body.length - 1),
        fc.integer({ min: 1, max: 255 }),
        fc.boolean(),
        async (at, flip, cut) => {
          const damaged = Buffer.from(cut ? body.subarray(0, at) : body);
          if (!cut) damaged[at] = (damaged[at] ?? 0) ^ flip;
          const run = async () => await new Frame({ n: 3 }).dispatcher.runDelegated(damaged);
          const outcome = await run().catch((error: unknown) => error);
          if (!Buffer.isBuffer(outcome)) expect(outcome).to.be.instanceOf(RedisError);
        },
      ),
    );
  });

  for (const line of ['SHUTDOWN', 'CONFIG GET *', 'CLIENT PAUSE 1', 'NO SUCH']) {
    it(`is refused with '${line}' in it`, () => {
      const args = line.split(' ').map((word) => Buffer.from(word));
      const parts = args.flatMap((word) => [Buffer.of(word.length), word]);
      const body = Buffer.concat([Buffer.of(0, 0, 0, 0, 1, args.length), ...parts]);
      const { dispatcher } = new Frame({ n: 3 });
      expect(() => dispatcher.runDelegated(body)).to.throw(RedisError, /unknown command/);
    });
  }
});
