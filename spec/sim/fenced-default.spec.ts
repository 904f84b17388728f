/** With the default settings, requests are fenced while they have a majority, and sloppy otherwise. */

import { expect } from 'chai';
import { Deferred, noop } from '../../lib/base/maybe-promise.ts';
import { peerKinds } from '../../lib/cluster/transport/peer-messages.ts';
import { PeerError, type Transport } from '../../lib/cluster/transport/transport.ts';
import { decodeOrderedMessage } from '../../lib/replication/ordered/ordered-messages.ts';
import { repairKinds } from '../support/repair-kinds.ts';
import { injectFault } from './linear-faults.ts';
import { SimRing } from './sim-ring.ts';
import { SplitRing } from './split-ring.ts';

describe('fencing by default', () => {
  let nodes: SplitRing;
  let ring: SplitRing['ring'];
  /** The owners of the tag `{k}` in order of preference, and the two other nodes. */
  let [first, second, third, outsider, spare] = [0, 0, 0, 0, 0];

  beforeEach(async () => {
    nodes = await SplitRing.start(1, { partitions: '16' });
    ring = nodes.ring;
    await ring.time.advance(2000);
    const owners = await ownersOf('k');
    [first = 0, second = 0, third = 0] = owners;
    [outsider = 0, spare = 0] = ring.present.filter((node) => !owners.includes(node));
  });

  const ownersOf = async (key: string) =>
    ((await ring.run(0, 'DYN.RING', 'OWNERS', key)) as string[]).map(
      (name) => Number(name.slice(1)) - 1,
    );

  function separate(side: readonly number[], others: readonly number[]): void {
    const links = side.flatMap((a) => others.flatMap((b) => [[a, b] as const, [b, a] as const]));
    for (const link of links) ring.cut(...link);
  }

  /** Makes a node's next forwarded messages look lost, although they are sent. */
  function loseReplies(node: number, count: number, afterMs: number): void {
    const transport = ring.at(node).transport as Transport;
    const call = transport.call.bind(transport);
    let left = count;
    transport.call = (peer, kind, body, timeoutMs, onPart) => {
      if (kind !== peerKinds.forward || left-- <= 0)
        return call(peer, kind, body, timeoutMs, onPart);
      call(peer, kind, body, timeoutMs, noop).listen(noop, noop);
      const lost = new Deferred<Buffer>();
      ring.time.timers().after(afterMs, () => lost.reject(new PeerError('lost')));
      return lost;
    };
  }

  /** Keeps a node's matching calls from being sent, until `lose` fails them. */
  function withholdCalls(node: number, matches: (kind: number, body: Buffer) => boolean) {
    const transport = ring.at(node).transport as Transport;
    const call = transport.call.bind(transport);
    const withheld = new Deferred<Buffer>();
    transport.call = (peer, kind, body, ...rest) =>
      withheld.pending && matches(kind, body) ? withheld : call(peer, kind, body, ...rest);
    return { lose: () => withheld.reject(new PeerError('lost')) };
  }

  /** A tracking connection executes its transactions itself, under a lease. */
  const leased = (...commands: string[]) => ['DYN.CONTEXT TRACK ON', 'MULTI', ...commands, 'EXEC'];

  it('sends a plain SET to the other owners before its coordinator logs it', async () => {
    await ring.run(first, 'SET', '{k}a', 'old');
    const value = 'a value that no other message contains';
    const events: string[] = [];
    const send = ring.network.send.bind(ring.network);
    ring.network.send = (end, bytes) => {
      if (bytes.includes(value)) events.push('sent');
      send(end, bytes);
    };
    ring.at(first).disk.onBatch = (changes) => {
      if (changes.some(({ row }) => row?.includes(value))) events.push('logged');
    };
    expect(await ring.run(first, 'SET', '{k}a', value)).to.equal('+OK');
    expect(events).to.deep.equal(['sent', 'sent', 'logged']);
  });

  for (const w of [2, 3]) {
    it(`grants each lock once across a broken link with W=${w}`, async () => {
      separate([first], [second]);
      await ring.time.advance(2000);
      const clients = [ring.connect(first), ring.connect(second)];
      for (const client of clients) await ring.time.run(client.send('DYN.QUORUM', 'W', w));
      for (let at = 0; at < 10; at += 1) {
        const replies = await ring.time.run(
          Promise.all(clients.map((client) => client.send('SETNX', `{k}${at}`, 1))),
        );
        expect(replies).to.have.members([0, 1]);
      }
    });
  }

  it('stores the third copy as a hint if W=3 and an owner is down', async () => {
    ring.crash(third, 'process');
    await ring.time.advance(2000);
    expect(await nodes.on(first, 'DYN.QUORUM W 3', 'INCR k')).to.equal(1);
    const info = await ring.info(first);
    expect([info.get('ordered_commits'), info.get('writes_sloppy')]).to.deep.equal(['1', '1']);
  });

  it("fences a request if only the client's node misses most owners", async () => {
    separate([outsider], [second, third]);
    await ring.time.advance(2000);
    expect(await nodes.on(outsider, 'INCR k')).to.equal(1);
    expect(await nodes.total('ordered_commits')).to.equal(1);
  });

  it('accepts a write whose coordinator has not noticed yet that it has lost its majority', async () => {
    await nodes.on(first, 'RPUSH k a');
    await ring.time.advance(100);
    separate([first, outsider], [second, third, spare]);
    expect(await nodes.on(first, 'RPUSH k b')).to.equal(2);
  });

  it('holds a write back while most of its owners are silent', async () => {
    separate([third, outsider], [first, second, spare]);
    // The read makes the node watch the other owners.
    void ring.connect(third).send('GET', 'k');
    await ring.time.advance(400);
    const forwards = await nodes.total('forwards');
    const reply = ring.connect(third).send('RPUSH', 'k', 'a');
    await ring.time.advance(100);
    expect((await ring.info(third)).get('locks_held')).to.equal('0');
    expect(await ring.time.run(reply)).to.equal(1);
    expect(await nodes.total('forwards')).to.equal(forwards);
  });

  describe('on a node that is cut off from all others', () => {
    const othersThan = (node: number) => ring.present.filter((other) => other !== node);
    const sloppyWrites = async () =>
      (await nodes.total('writes_sloppy_owner')) + (await nodes.total('writes_sloppy_fallback'));

    function reconnect(a: number, b: number): void {
      ring.heal(a, b);
      ring.heal(b, a);
    }

    /** Pushes to `k` every 10 ms without waiting for the replies, and returns them. */
    async function keepPushing(node: number, forMs: number): Promise<unknown[]> {
      const replies: PromiseLike<unknown>[] = [];
      for (let atMs = 0; atMs < forMs; atMs += 10) {
        replies.push(ring.connect(node).send('RPUSH', 'k', 'cut off'));
        await ring.time.advance(10);
      }
      return ring.time.run(Promise.all(replies));
    }

    it('refuses a write while only its fallbacks still seem up', async () => {
      await nodes.on(first, 'RPUSH k a');
      const undo = await injectFault(
        ring,
        { kind: 'isolate', node: first, atMs: 0, forMs: 0 },
        noop,
      );
      expect(await nodes.on(first, 'DEL k')).to.match(/^-UNCERTAIN/);
      expect(await nodes.on(first, 'RPUSH k b')).to.match(/^-(UNAVAILABLE|CLUSTERDOWN)/);
      expect(await nodes.on(second, 'DEL k', 'RPUSH k c')).to.equal(1);
      undo();
      await ring.time.advance(5000);
      expect(await nodes.on(second, 'LRANGE k 0 -1')).to.deep.equal(['c']);
    });

    it('refuses the writes that it has held back for silent owners', async () => {
      separate([third], othersThan(third));
      void ring.connect(third).send('GET', 'k');
      await ring.time.advance(400);
      for (const reply of await keepPushing(third, 1500))
        expect(reply).to.match(/^-(UNAVAILABLE|CLUSTERDOWN)/);
      expect(await sloppyWrites()).to.equal(0);
    });

    it('waits for the owners if a fallback is the first to reconnect', async () => {
      separate([first], othersThan(first));
      await ring.time.advance(3000);
      reconnect(first, outsider);
      const hasPeer = async () => (await ring.info(first)).get('members_up') === '2';
      await ring.until(hasPeer, 10_000, 'the fallback is up');
      for (const owner of [second, third]) reconnect(first, owner);
      await keepPushing(first, 2500);
      expect(await sloppyWrites()).to.equal(0);
      expect(await nodes.on(first, 'RPUSH k a')).to.be.a('number');
    });

    it('writes sloppily if only a fallback returns', async () => {
      separate([first], othersThan(first));
      await ring.time.advance(3000);
      reconnect(first, outsider);
      await ring.time.advance(10_000);
      expect(await nodes.on(first, 'RPUSH k a')).to.equal(1);
    });
  });

  it('counts a sloppy write whose outcome is uncertain', async () => {
    separate([first, outsider], [second, third, spare]);
    await ring.time.advance(2000);
    separate([first], [outsider]);
    expect(await nodes.on(first, 'RPUSH k a')).to.match(/^-UNCERTAIN/);
    expect(await nodes.total('writes_sloppy_owner')).to.equal(1);
  });

  it('does not repeat a write sloppily if the majority may have committed it', async () => {
    loseReplies(outsider, 1, 50);
    const reply = ring.connect(outsider).send('RPUSH', 'k', 'a');
    await ring.time.advance(40);
    for (const owner of [first, second, third]) ring.crash(owner, 'process');
    expect(await ring.time.run(reply)).to.match(/^-UNCERTAIN/);
    await ring.startAll();
    await nodes.untilZero('hints_pending');
    expect(await nodes.on(first, 'LRANGE k 0 -1')).to.deep.equal(['a']);
  });

  it('reads a direct commit that has missed the coordinator', async () => {
    separate([first], [second]);
    await ring.time.advance(8000);
    await nodes.on(first, 'HSET k a 1');
    // Only the third owner's response can then tell the coordinator of the write.
    for (const kind of [...repairKinds, peerKinds.hint, peerKinds.partialHint])
      ring.droppedKinds.add(kind);
    await nodes.on(second, 'DYN.QUORUM W 1', 'HSET k b 2');
    await ring.time.advance(20);
    expect(await nodes.on(first, 'HGET k b')).to.equal('2');
  });

  it('reads a direct commit that only the grantor of its lease has', async () => {
    await nodes.on(second, ...leased('HSET k a 1'));
    ring.droppedKinds.add(peerKinds.commit);
    await nodes.on(first, 'DYN.QUORUM W 1', 'HSET k a 5');
    expect(await nodes.on(second, ...leased('HINCRBY k a 1'))).to.deep.equal([6]);
  });

  it('takes a lease back from a paused node before that node is marked down', async () => {
    const connection = ring.connect(second);
    for (const command of leased('INCR k')) void connection.send(...command.split(' '));
    const isLeased = async () => (await ring.info(first)).get('locks_held') === '1';
    for (let step = 0; step < 1000 && !(await isLeased()); step += 1) await ring.time.advance(0.05);
    expect(await isLeased()).to.equal(true);
    ring.pause(second);
    const reply = ring.connect(first).send('INCR', 'k');
    await ring.time.advance(300);
    expect(reply.pending).to.equal(false);
    ring.resume(second);
    await ring.time.advance(2000);
    expect(await nodes.on(third, 'GET k')).to.equal('2');
  });

  it('logs at most one proposal for any number of reads of an expired key', async () => {
    await nodes.on(first, 'SET k v PX 20');
    await ring.time.advance(30);
    for (const node of ring.present) expect(await nodes.on(node, 'GET k')).to.equal(null);
    expect(await nodes.total('ordered_commits')).to.equal(1);
  });

  it('admits only sloppy writes to a slot whose open transaction has lost its other group', async () => {
    let other = 0;
    const isFar = (owners: number[]) => owners.includes(outsider) && owners.includes(spare);
    while (other < 1000 && !isFar(await ownersOf(`${other}`))) other += 1;
    const client = ring.connect(outsider);
    withholdCalls(
      outsider,
      (kind, body) =>
        kind === peerKinds.consensus && decodeOrderedMessage(body).request.op === 'learn',
    );
    for (const command of leased('SET k v', `SET ${other} v`))
      void client.send(...command.split(' '));
    await ring.time.advance(50);
    for (const node of [outsider, spare]) ring.crash(node, 'process');
    await ring.time.advance(2000);
    expect(await nodes.on(first, 'SETNX k mine')).to.match(/an earlier transaction on this slot/);
    expect(await nodes.on(first, 'RPUSH {k}list a')).to.equal(1);
    await ring.startAll();
    await ring.untilAllConnected();
    expect(await nodes.on(first, `MGET k ${other}`)).to.deep.equal(['v', 'v']);
    expect(await nodes.on(first, 'LRANGE {k}list 0 -1')).to.deep.equal(['a']);
  });

  for (const [origin, write] of Object.entries({
    'its executor': leased('INCR k'),
    'a third copy': ['DYN.QUORUM W 3', 'INCR k'],
  })) {
    it(`does not increment on the hint that a fenced write left with ${origin}`, async () => {
      ring.crash(third, 'process');
      await ring.time.advance(2000);
      await nodes.on(outsider, ...write);
      expect(await nodes.on(first, 'GET k')).to.equal('1');
      ring.crash(second, 'process');
      await ring.time.advance(2000);
      expect(await nodes.on(first, 'INCR k')).to.match(/^-UNAVAILABLE/);
    });
  }

  it('reads all owners before an increment with R=3, even on a complete coordinator', async () => {
    const readAll = await new SimRing(1, { nodes: 3, directives: { quorum: '3 3 2' } }).bootstrap();
    expect(await readAll.run(0, 'INCR', 'k')).to.equal(1);
    readAll.crash(2, 'process');
    await readAll.time.advance(10_000);
    expect(await readAll.run(0, 'INCR', 'k')).to.match(/^-UNAVAILABLE/);
  });

  it('keeps a key with a majority fenced in a transaction whose other key has none', async () => {
    const [healthy, isolated] = [await nodes.newKey(2), await nodes.newKey(1)];
    const exec = (command: string) => nodes.minority('MULTI', command, `SET ${isolated} v`, 'EXEC');
    await nodes.split();
    expect(await exec(`SETNX ${healthy} 1`)).to.match(/^-UNAVAILABLE/);
    expect(await exec(`INCR ${healthy}`)).to.match(/^-UNAVAILABLE/);
    expect(await nodes.minority(`GET ${healthy}`)).to.equal(null);
    expect(await exec(`SET ${healthy} 1`)).to.deep.equal(['+OK', '+OK']);
  });

  it('does not count stale owners in WAIT while a best-effort hint has a later write', async () => {
    const client = ring.connect(outsider);
    await nodes.on(outsider, 'DYN.QUORUM W 3', 'SET k old');
    for (const owner of [second, third]) ring.crash(owner, 'process');
    await ring.time.advance(2000);
    for (const command of ['DYN.QUORUM R 1 W 1', ...leased('APPEND k er')])
      await ring.time.run(client.send(...command.split(' ')));
    expect(await ring.time.run(client.send('GET', 'k'))).to.equal('older');
    await ring.time.advance(500);
    ring.crash(first, 'process');
    withholdCalls(outsider, (kind) => kind === peerKinds.replicate);
    for (const owner of [second, third]) await ring.time.run(ring.start(owner));
    await ring.time.advance(5000);
    expect(await nodes.on(second, 'GET k')).to.equal('old');
    expect(await ring.time.run(client.send('WAIT', 1, 100))).to.equal(0);
  });

  describe('a transaction that no reachable node can run whole', () => {
    let [healthy, ownerless] = ['', ''];
    const exec = (...commands: string[]) => nodes.minority('MULTI', ...commands, 'EXEC');

    beforeEach(async () => {
      [healthy, ownerless] = [await nodes.newKey(2), await nodes.newKey(0)];
      await nodes.split();
    });

    it('runs command by command if all of them may be sloppy', async () => {
      const replies = await exec(`SADD ${healthy} a`, 'PING', `SET ${ownerless} v`);
      expect(replies).to.deep.equal([1, '+PONG', '+OK']);
    });

    it('is refused if one command needs a quorum', async () => {
      expect(await exec(`INCR ${healthy}`, `SET ${ownerless} v`)).to.match(/^-UNAVAILABLE/);
      expect(await exec(`GET ${ownerless}`, `SET ${healthy} v`)).to.match(/^-UNAVAILABLE/);
      await nodes.heal();
      await ring.untilAllConnected();
      expect(await nodes.minority(`EXISTS ${healthy} ${ownerless}`)).to.equal(0);
    });

    it('is refused if it is a RENAME', async () => {
      await nodes.minority(`SET ${healthy} v`);
      expect(await nodes.minority(`RENAME ${healthy} ${ownerless}`)).to.match(/^-UNAVAILABLE/);
      expect(await nodes.minority(`GET ${healthy}`)).to.equal('v');
    });
  });

  it('does not keep a slot locked for a retry from a retired layout', async () => {
    const forwards = withholdCalls(outsider, (kind) => kind === peerKinds.forward);
    const reply = ring.connect(outsider).send('RPUSH', 'k', 'a');
    await ring.time.advance(10);
    await injectFault(ring, { kind: 'leave', node: spare, atMs: 0, forMs: 0 }, noop);
    await ring.time.advance(10_000);
    expect(reply.pending).to.equal(true);
    forwards.lose();
    await ring.time.advance(500);
    expect(reply.pending).to.equal(false);
    expect(await ring.time.run(reply)).to.match(/^-UNCERTAIN/);
    expect(await nodes.on(first, 'RPUSH k b')).to.equal(1);
  });

  it('waits for a slow owner if the other one has forgotten its receipts', async () => {
    const withheld = withholdCalls(outsider, (kind) => kind === peerKinds.forward);
    const reply = ring.connect(outsider).send('INCR', 'k');
    await ring.time.advance(10);
    ring.crash(second, 'process');
    await ring.startAll();
    await ring.untilAllConnected();
    const link = [ring.at(first).host, ring.at(third).host] as const;
    ring.network.hold(...link);
    withheld.lose();
    await ring.time.advance(400);
    ring.network.release(...link);
    expect(await ring.time.run(reply)).to.equal(1);
    expect((await ring.info(outsider)).get('forwards'), 'attempts').to.equal('2');
  });

  describe('a plain SET', () => {
    it('is fenced only while an owner is unreachable', async () => {
      await nodes.on(first, 'GET k', 'SET k 1', 'SET k 2');
      expect(await nodes.total('ordered_commits')).to.equal(0);
      separate([first], [second]);
      await ring.time.advance(2000);
      expect(await nodes.on(first, 'SET k 3')).to.equal('+OK');
      expect(await nodes.total('ordered_commits')).to.equal(1);
    });

    it('stays unfenced after a pause of any length', async () => {
      for (let pauseMs = 0; pauseMs < 700; pauseMs += 20) {
        await ring.time.advance(pauseMs);
        expect(await nodes.on(outsider, 'SET k v')).to.equal('+OK');
      }
      expect(await nodes.total('ordered_commits')).to.equal(0);
    });

    it('has no effect if it arrives after its retry', async () => {
      await nodes.on(outsider, 'SET k old');
      const link = [ring.at(outsider).host, ring.at(first).host] as const;
      ring.network.hold(...link);
      expect(await nodes.on(outsider, 'SET k early', 'SET k later')).to.equal('+OK');
      await ring.time.advance(20);
      ring.network.release(...link);
      await ring.time.advance(1000);
      expect(await nodes.on(third, 'GET k')).to.equal('later');
    });

    it('keeps its place in a pipeline if only the next one was fenced, and both are retried', async () => {
      await nodes.on(outsider, 'SET k old');
      loseReplies(outsider, 1, 50);
      const connection = ring.connect(outsider);
      // INCR locks the slot, so the second SET cannot commit directly.
      const replies = [
        connection.send('SET', 'k', 1),
        connection.send('INCR', '{k}n'),
        connection.send('SET', 'k', 2),
      ];
      expect(await ring.time.run(Promise.all(replies))).to.deep.equal(['+OK', 1, '+OK']);
      expect(await nodes.on(third, 'MGET k {k}n')).to.deep.equal(['2', '1']);
    });
  });
});
