import { expect } from 'chai';
import { Deferred } from '../../lib/base/maybe-promise.ts';
import { peerKinds } from '../../lib/cluster/transport/peer-messages.ts';
import { PeerError, type Transport } from '../../lib/cluster/transport/transport.ts';
import { decodeOrderedMessage } from '../../lib/replication/ordered/ordered-messages.ts';
import { simulateSeed } from './kinds.ts';
import { SimRing } from './sim-ring.ts';

describe('ordered commit', () => {
  for (const [kind, runs, title] of [
    ['consensus', 100, 'gives each version of a slot one author'],
    ['fencing', 12, 'is linearizable under overlapping faults'],
    ['list-append', 8, 'serializes transactions across groups while links break'],
    ['late-proposals', 6, 'keeps an expired key expired'],
    ['long-work', 8, 'waits for a node that has announced long work'],
    ['failovers', 12, 'hides one fault from the clients of other nodes'],
    ['default-fencing', 8, 'is linearizable by default, on keys without a sloppy write'],
    ['default-failovers', 8, 'hides one fault by default'],
  ] as const) {
    it(title, async () => {
      for (let seed = 1; seed <= runs; seed += 1)
        expect((await simulateSeed(seed, kind)).failures, `seed ${seed}`).to.deep.equal([]);
    });
  }

  const startRing = async (nodes = 3, strict = 'yes') => {
    const ring = await new SimRing(1, {
      nodes,
      directives: { 'quorum-strict': strict },
    }).bootstrap();
    await ring.time.advance(3000);
    const total = async (field: string) => {
      let sum = 0;
      for (const node of ring.present) sum += Number((await ring.info(node)).get(field));
      return sum;
    };
    return { ring, total };
  };

  for (const nodes of [2, 5]) {
    it(`elects a slot once on ${nodes} healthy nodes, and then reads no quorum`, async () => {
      const { ring, total } = await startRing(nodes);
      for (let count = 1; count <= 20; count += 1)
        expect(await ring.run(count % nodes, 'INCR', 'k')).to.equal(count);
      expect(await total('slot_elections')).to.equal(1);
      expect(await total('ordered_commits')).to.equal(20);
      expect(await total('incomplete_loads')).to.equal(0);
    });
  }

  for (const declared of [[], ['declared']])
    it(`fences a script that declares ${declared.length} keys and then uses a strict one`, async () => {
      const ring = await new SimRing(1, {
        nodes: 5,
        directives: { 'quorum-strict-db': '1 yes' },
      }).bootstrap();
      await ring.time.advance(3000);
      const orderedCommits = async (): Promise<number> => {
        let sum = 0;
        for (const node of ring.present)
          sum += Number(
            /ordered_commits:(\d+)/.exec(`${await ring.run(node, 'INFO', 'dynamo')}`)?.[1],
          );
        return sum;
      };
      const script = "redis.call('SELECT', 1) return redis.call('RPUSH', 'list', 'x')";
      for (const node of ring.present) {
        expect(await ring.run(node, 'EVAL', script, declared.length, ...declared)).to.equal(
          node + 1,
        );
        expect(await orderedCommits()).to.equal(node + 1);
      }
      const flushing = `redis.call('SELECT', 1) redis.call('LLEN', 'list') return redis.call('FLUSHDB')`;
      for (const node of ring.present)
        expect(await ring.run(node, 'EVAL', flushing, declared.length, ...declared)).to.equal(
          '+OK',
        );
    });

  it('serializes fenced and direct writers of one key in a healthy ring', async () => {
    const { ring } = await startRing(5, 'no');
    const write = async (node: number, w: number) => {
      const connection = ring.connect(node);
      await connection.send('DYN.QUORUM', 'W', w);
      const numbers: unknown[] = [];
      for (let count = 0; count < 20; count += 1)
        numbers.push(
          ...(await Promise.all([
            connection.send('INCR', '{k}n'),
            connection.send('RPUSH', '{k}list', 'x'),
          ])),
        );
      return numbers;
    };
    const writers = ring.present.flatMap((node) => [write(node, 2), write(node, 1)]);
    const numbers = (await ring.time.run(Promise.all(writers))).flat();
    expect(numbers).to.have.members(Array.from({ length: 400 }, (_, at) => 1 + (at >> 1)));
  });

  // One of the nodes is the key's coordinator.
  for (const at of [0, 1, 2]) {
    it(`stores nothing of a lost proposal that was read within its batch (node ${at})`, async () => {
      const { ring, total } = await startRing(3, 'no');
      // Only the coordinator stores this write, so the next ordered batch has to read a quorum.
      ring.droppedKinds.add(peerKinds.commit);
      const direct = ring.connect(at);
      await ring.time.run(direct.send('DYN.QUORUM', 'W', 1));
      expect(await ring.time.run(direct.send('SET', 'k', 1))).to.equal('+OK');
      for (const machine of ring.machines) {
        const transport = machine.transport as Transport;
        const call = transport.call.bind(transport);
        transport.call = (peer, kind, body, ...rest) => {
          if (kind !== peerKinds.consensus || decodeOrderedMessage(body).request.op !== 'accept')
            return call(peer, kind, body, ...rest);
          const lost = new Deferred<Buffer>();
          ring.time.timers().after(1000, () => lost.reject(new PeerError('timeout')));
          return lost;
        };
      }
      const clients = [ring.connect(at), ring.connect(at), ring.connect(at)] as const;
      for (const client of clients)
        await ring.time.run(client.send('DYN.POLICY', 'quorum-strict', 'yes'));
      // The first request holds the slot's lock, so the other two form one batch.
      const read = "return redis.call('GET', KEYS[1])";
      void clients[0].send('EVAL', read, 1, '{k}other');
      void clients[1].send('INCRBY', 'k', 8);
      void clients[2].send('EVAL', read, 1, 'k');
      await ring.time.advance(100);
      expect(await total('incomplete_loads')).to.be.above(0);
      // Two owners might both lack the first write, and would not show what the third has stored.
      for (const node of ring.present) {
        const reader = ring.connect(node);
        await ring.time.run(reader.send('DYN.QUORUM', 'R', 3));
        expect(await ring.time.run(reader.send('GET', 'k'))).to.equal('1');
      }
    });
  }

  it('refuses a whole MSET instead of writing the keys one by one', async () => {
    const { ring } = await startRing();
    await ring.run(0, 'CONFIG', 'SET', 'request-timeout-ms', '500');
    ring.droppedKinds.add(peerKinds.acquireLease);
    const keys = Array.from({ length: 20 }, (_, at) => `k${at}`);
    expect(await ring.run(0, 'MSET', ...keys.flatMap((key) => [key, 'v']))).to.match(
      /^-UNAVAILABLE/,
    );
    ring.droppedKinds.clear();
    expect(await ring.run(1, 'EXISTS', ...keys)).to.equal(0);
  });

  it('keeps the order of a pipeline whose coordinator hangs', async () => {
    const { ring } = await startRing();
    const connection = ring.connect(0);
    for (const node of [1, 2]) {
      const replies = Array.from({ length: 200 }, (_, at) =>
        connection.send('INCR', `k${node}:${at % 10}`),
      );
      await ring.time.advance(1);
      ring.pause(node);
      expect(await ring.time.run(Promise.all(replies))).to.deep.equal(
        replies.map((_, at) => 1 + Math.floor(at / 10)),
      );
      ring.resume(node);
      await ring.time.advance(20_000);
      for (let key = 0; key < 10; key += 1)
        expect(await ring.run(node, 'GET', `k${node}:${key}`)).to.equal('20');
    }
  });

  it('keeps the order of a pipeline whose first request is refused once', async () => {
    const { ring } = await startRing();
    const owners = (await ring.run(0, 'DYN.RING', 'OWNERS', 'k')) as string[];
    const client = Number(owners[2]?.slice(1)) - 1;
    const transport = ring.at(client).transport as Transport;
    const call = transport.call.bind(transport);
    const refused = new Deferred<Buffer>();
    let forwards = 0;
    transport.call = (peer, kind, ...rest) =>
      kind === peerKinds.forward && ++forwards === 1 ? refused : call(peer, kind, ...rest);
    const connection = ring.connect(client);
    const replies = [connection.send('RPUSH', 'k', 'first')];
    await ring.time.advance(1);
    replies.push(connection.send('RPUSH', 'k', 'second'), connection.send('LRANGE', 'k', 0, -1));
    await ring.time.advance(20);
    refused.reject(new PeerError('overloaded'));
    expect(await ring.time.run(Promise.all(replies))).to.deep.equal([1, 2, ['first', 'second']]);
  });

  for (const strict of ['yes', 'no']) {
    it(`never runs a read after the write that follows it in a pipeline (strict: ${strict})`, async () => {
      const { ring } = await startRing(3, strict);
      const [coordinator = '', , client = ''] = (await ring.run(
        0,
        'DYN.RING',
        'OWNERS',
        'k',
      )) as string[];
      const [from = 0, to = 0] = [coordinator, client].map((host) => Number(host.slice(1)) - 1);
      await ring.run(to, 'RPUSH', 'k', 'a', 'b', 'c', 'd');
      const connection = ring.connect(to);
      ring.cut(from, to);
      const replies = [connection.send('LRANGE', 'k', 0, 1), connection.send('LTRIM', 'k', 2, -1)];
      expect(await ring.time.run(Promise.all(replies))).to.deep.equal([['a', 'b'], '+OK']);
    });

    it(`does not retry a script whose own error resembles a refusal (strict: ${strict})`, async () => {
      const { ring } = await startRing(5, strict);
      const script = "redis.call('INCR', KEYS[1]) return redis.error_reply(ARGV[1])";
      for (const text of ['UNAVAILABLE mine', 'CLUSTERDOWN mine', 'UNCERTAIN mine', 'BUSY mine']) {
        for (const node of ring.present)
          expect(await ring.run(node, 'EVAL', script, 1, text, text)).to.equal(`-${text}`);
        expect(await ring.run(0, 'GET', text), text).to.equal('5');
      }
    });
  }

  it('runs a transaction that flushes the database from any node', async () => {
    const { ring } = await startRing();
    const script = "redis.call('FLUSHDB') return redis.call('INCR', KEYS[1])";
    for (const node of ring.present)
      expect(await ring.run(node, 'EVAL', script, 1, 'k')).to.equal(1);
  });
});
