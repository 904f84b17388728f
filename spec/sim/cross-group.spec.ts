/** Transactions on keys that have no common owner. See also grammar.spec.ts. */
import { mock } from 'node:test';
import { expect } from 'chai';
import { ParticipantMode } from '../../lib/replication/pipeline/modes/participant-mode.ts';
import { LeafCheck } from '../../lib/replication/reads/leaf-checks.ts';
import { simulateSeed } from './kinds.ts';
import type { CommandArg } from './sim-connection.ts';
import { SimRing } from './sim-ring.ts';

type Command = string | readonly CommandArg[];

const nodes = 7;
/** Makes sure that no node owns all keys of a transaction. */
const spread = 'EXISTS 1 2 3 4 5 6';

async function exec(
  ring: SimRing,
  node: number,
  commands: readonly Command[],
  setup: readonly string[] = [],
) {
  const connection = ring.connect(node);
  for (const command of [...setup, 'MULTI', spread, ...commands])
    connection.send(...(typeof command === 'string' ? command.split(' ') : command));
  const reply = await ring.time.run(connection.send('EXEC'));
  return Array.isArray(reply) ? reply.slice(1) : reply;
}

describe('cross-group transactions', () => {
  it('keep transfers isolated and atomic', async () => {
    for (let seed = 1; seed <= 8; seed += 1)
      expect((await simulateSeed(seed, 'cross-group')).failures, `seed ${seed}`).to.deep.equal([]);
  });

  for (const strict of ['no', 'yes']) {
    describe(`with quorum-strict ${strict}`, () => {
      let ring: SimRing;
      before(async () => {
        ring = await new SimRing(81, {
          nodes,
          directives: { 'quorum-strict': strict },
        }).bootstrap();
      });

      /** Each node owns a different subset of the keys. */
      const onEveryNode = (title: string, test: (node: number) => Promise<void>): void => {
        it(title, async () => {
          for (const node of ring.present) {
            await ring.run(0, 'FLUSHALL');
            await ring.time.advance(300);
            await test(node);
          }
        });
      };

      onEveryNode('show their own writes to commands on the whole database', async (node) => {
        await ring.run(0, 'MSET', 'old', 1, 'gone', 1);
        await ring.time.advance(100);
        const commands = ['SET a 1', 'HSET b f 1', 'DEL gone', 'DBSIZE', 'KEYS *', 'INFO keyspace'];
        const [count, keys, info] = ((await exec(ring, node, commands)) as unknown[]).slice(3);
        expect(count).to.equal(3);
        expect(keys).to.have.members(['a', 'b', 'old']);
        expect(JSON.stringify(info)).to.include('keys=3');
      });

      onEveryNode('can move data that they have just written back and forth', async (node) => {
        const strings = ['SET a 1', 'RENAME a b', 'RENAME b a', 'INCR a'];
        const lists = ['RPUSH c 3 1 2', 'LMOVE c d LEFT LEFT', 'COPY c e', 'RENAME e c'];
        const sets = ['SADD s 1 2 3', 'SPOP s', 'SUNIONSTORE t s', 'SUNIONSTORE s t'];
        const replies = await exec(ring, node, [
          ...strings,
          ...lists,
          'SORT c DESC STORE e',
          ...sets,
        ]);
        const popped = (replies as unknown[]).at(-3);
        expect(await ring.run(0, 'GET', 'a')).to.equal('2');
        expect(await ring.run(0, 'LRANGE', 'e', 0, -1)).to.deep.equal(['2', '1']);
        const members = (await ring.run(0, 'SMEMBERS', 's')) as unknown[];
        expect([popped, ...members]).to.have.members(['1', '2', '3']);
      });

      onEveryNode('create no siblings on a connection that tracks contexts', async (node) => {
        await exec(ring, node, ['SET a 1', 'SET a 2', 'SET a 3'], ['DYN.CONTEXT TRACK ON']);
        expect(JSON.stringify(await ring.run(0, 'DYN.GET', 'a'))).to.include('["3"]');
      });

      onEveryNode('roll back only the command that fails', async (node) => {
        const group = [
          'XADD a 1-1 f v',
          'XGROUP CREATE a g 0',
          'XREADGROUP GROUP g me STREAMS a b > >',
        ];
        const replies = (await exec(ring, node, [...group, 'DBSIZE'])) as unknown[];
        expect(`${replies.slice(2)}`).to.match(/^-NOGROUP .*,1$/);
        expect(await ring.run(0, 'XPENDING', 'a', 'g')).to.include(0);
      });

      onEveryNode('keep only the writes that follow a flush', async (node) => {
        await exec(ring, node, ['SET a 1', 'RPUSH b 1', 'FLUSHDB', 'RPUSH b 2', 'SET c 1']);
        expect(await ring.run(0, 'KEYS', '*')).to.have.members(['b', 'c']);
        expect(await ring.run(0, 'LRANGE', 'b', 0, -1)).to.deep.equal(['2']);
      });

      it('copy and restore a large collection', async () => {
        const members = Array.from({ length: 3000 }, (_, at) => `member ${at}`.padEnd(30));
        await ring.run(0, 'SADD', 'large', ...members);
        const dump = Buffer.from(`${await ring.run(0, 'DUMP', 'large')}`, 'latin1');
        for (const node of [0, 3, 5]) {
          const restore = ['RESTORE', 'a', 0, dump, 'REPLACE'];
          expect(await exec(ring, node, [restore, 'COPY a b REPLACE'])).to.deep.equal(['+OK', 1]);
          expect(await ring.run(1, 'SINTERCARD', 3, 'a', 'b', 'large')).to.equal(members.length);
        }
      });

      it('publish each keyspace event once, in order', async () => {
        await ring.run(0, 'FLUSHALL');
        await ring.run(0, 'CONFIG', 'SET', 'notify-keyspace-events', 'EA');
        const listener = ring.connect(0);
        await ring.time.run(listener.send('PSUBSCRIBE', '__keyevent@0__:*'));
        await ring.time.advance(1000);
        await exec(ring, 2, ['RPUSH a 1', 'LMOVE a b LEFT LEFT', 'SET c 1', 'RENAME c d']);
        await ring.time.advance(100);
        const events = ring.at(0).messagesTo(listener.session) as string[][];
        expect(events.map((words) => words.slice(2).join(' ').slice(15))).to.deep.equal([
          ...['rpush a', 'lpush b', 'lpop a', 'del a', 'set c', 'rename_from c', 'rename_to d'],
        ]);
      });

      it('are counted in INFO, unlike those on one hash tag', async () => {
        const count = async () => Number((await ring.info(1)).get('cross_group_transactions'));
        const before = await count();
        await ring.run(1, 'MSETNX', '{x}1', 1, '{x}2', 1);
        await exec(ring, 1, ['INCR n']);
        expect((await count()) - before).to.equal(1);
      });
    });
  }

  it('compare each key with a quorum once, however many time slices its participant needs', async () => {
    const ring = await new SimRing(81, { nodes }).bootstrap();
    const commands = Array.from({ length: 1000 }, (_, at) => `HINCRBY word:${at} spam 1`);
    // Simulated work takes no time, so each key is made to use a tenth of a slice.
    let workedMs = 0;
    mock.method(ParticipantMode.prototype, 'nowMs', () => ring.time.nowMs + workedMs++);
    const slices = mock.method(ParticipantMode.prototype, 'onSliceEnded').mock;
    const executions = mock.method(ParticipantMode.prototype, 'stageRows').mock;
    const checks = mock.method(LeafCheck.prototype, 'start').mock;
    try {
      expect(await exec(ring, 0, commands)).to.deep.equal(commands.map(() => 1));
      expect(slices.callCount()).to.be.above(100);
      expect(checks.callCount()).to.equal(executions.callCount());
    } finally {
      mock.restoreAll();
    }
  });

  it('write nothing if a key has lost its quorum', async () => {
    const ring = await new SimRing(82, { nodes }).bootstrap();
    const ownersOf = async (key: string) =>
      (await ring.run(0, 'DYN.RING', 'OWNERS', key)) as string[];
    const down = (await ownersOf('lost')).slice(1);
    let healthy = 'k';
    while ((await ownersOf(healthy)).some((owner) => down.includes(owner))) healthy += 'k';
    for (const host of down) await ring.time.run(ring.stop(Number(host.slice(1)) - 1));
    const node = ring.present.find((member) => ring.at(member).isUp) ?? 0;
    expect(await exec(ring, node, [`LPUSH ${healthy} 1`, 'LPOP lost'])).to.match(/^-UNAVAILABLE/);
    expect(await ring.run(node, 'EXISTS', healthy)).to.equal(0);
  });
});
