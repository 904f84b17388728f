/** Tests the replies of DYN.RING and the membership changes that it requests. */
import { expect } from 'chai';
import { RedisError } from '../../../lib/base/errors.ts';
import { Deferred } from '../../../lib/base/maybe-promise.ts';
import type { MemberView } from '../../../lib/commands/core/deps.ts';
import type { Reply } from '../../../lib/redis/resp/reply.ts';
import { OutputPages, ReplyWriter } from '../../../lib/redis/resp/resp-writer.ts';
import { CommandHarness } from '../../support/command-harness.ts';

const selfId = '1'.repeat(40);

function member(name: string, id: string): MemberView {
  const address = { host: '127.0.0.1', port: 7001, peerPort: 17_001 };
  const counts = { partitions: 1024, first: 341, pending: 0 };
  return { id, name, ...address, zone: '', weight: 1, state: 'up', ...counts };
}

function encoded(reply: Reply, protocol: 2 | 3): string {
  const writer = new ReplyWriter(new OutputPages());
  writer.write(reply, protocol);
  return Buffer.concat(writer.take()).toString();
}

describe('DYN.RING', () => {
  let harness: CommandHarness;
  /** The membership calls made so far, with their arguments. */
  let calls: unknown[][];

  beforeEach(() => {
    harness = new CommandHarness();
    calls = [];
    const { node } = harness;
    const members = [member('n1', selfId), member('n2', '2'.repeat(40))];
    node.ring = { ...node.ring, selfId, members };
    const recorder =
      (name: string) =>
      (...args: readonly unknown[]): void => {
        calls.push([name, ...args]);
      };
    node.changes.join = recorder('join');
    node.changes.leave = recorder('leave');
    node.changes.weight = recorder('weight');
    node.changes.remove = recorder('remove');
    node.changes.plan = (change) => {
      calls.push(['plan', change]);
      return {
        moves: 2,
        lowerBound: 1,
        transfers: [
          { partition: 7, from: '2'.repeat(40), to: selfId },
          { partition: 9, from: undefined, to: 'f'.repeat(40) },
        ],
      };
    };
  });

  it('requests each membership change, defaulting to this node when none is named', async () => {
    await harness.expectReplies([
      ['dyn.ring join 10.0.0.1 17001', '+OK'],
      ['dyn.ring leave', '+OK'],
      ['dyn.ring leave n2', '+OK'],
      ['DYN.RING WEIGHT n2 3', '+OK'],
      ['dyn.ring remove n2', '+OK'],
      ['dyn.ring remove n2 FORCE', '+OK'],
    ]);
    expect(calls).to.deep.equal([
      ['join', '10.0.0.1', 17_001],
      ['leave', selfId],
      ['leave', 'n2'],
      ['weight', 'n2', 3],
      ['remove', 'n2', false],
      ['remove', 'n2', true],
    ]);
  });

  it('rejects invalid arguments without requesting a change', async () => {
    const port = '-ERR invalid peer port';
    const weight = '-ERR weight must be between 1 and 1000';
    const syntax = '-ERR syntax error';
    const count = (name: string): string =>
      `-ERR wrong number of arguments for 'dyn.ring|${name}' command`;
    await harness.expectReplies([
      ['dyn.ring join host 0', port],
      ['dyn.ring join host 65536', port],
      ['dyn.ring join host x', port],
      ['dyn.ring join host 1.5', port],
      ['dyn.ring join host', count('join')],
      ['dyn.ring join host 1 2', count('join')],
      ['dyn.ring weight n2 0', weight],
      ['dyn.ring weight n2 1001', weight],
      ['dyn.ring weight n2 two', weight],
      ['dyn.ring weight n2', count('weight')],
      ['dyn.ring remove', count('remove')],
      ['dyn.ring remove n2 FORC', syntax],
      ['dyn.ring remove n2 force now', syntax],
      ['dyn.ring leave n2 n3', syntax],
      ['dyn.ring plan leave', count('plan')],
      ['dyn.ring plan leave n1 n2', syntax],
      ['dyn.ring plan grow n1', syntax],
      ['dyn.ring plan weight n1', syntax],
      ['dyn.ring plan weight n1 0', weight],
      ['dyn.ring plan join n3 0', weight],
      ['dyn.ring plan join n3 1 z 4', syntax],
      ['dyn.ring foo', "-ERR unknown subcommand 'foo'. Try DYN.RING HELP."],
    ]);
    expect(calls).to.deep.equal([]);
  });

  it('replies only once the change is agreed, or returns the error if it fails', async () => {
    const agreed = new Deferred<void>();
    harness.node.changes.leave = () => agreed;
    const reply = harness.run('dyn.ring', 'leave', 'n2');
    let hasReplied = false;
    reply.then(
      () => {
        hasReplied = true;
      },
      () => {},
    );
    await new Promise(setImmediate);
    expect(hasReplied).to.equal(false);
    agreed.resolve();
    expect(await reply).to.equal('+OK');
    const failed = new Deferred<void>();
    harness.node.changes.leave = () => failed;
    failed.reject(new RedisError('ERR another change is in progress'));
    expect(await harness.run('dyn.ring', 'leave')).to.equal('-ERR another change is in progress');
  });

  it('PLAN previews every kind of change and identifies nodes by name', async () => {
    const plan = {
      moves: 2,
      lower_bound: 1,
      transfers: [
        [7, 'n2', 'n1'],
        [9, null, 'n3'],
      ],
    };
    await harness.expectReplies([
      ['dyn.ring plan join n3', plan],
      ['dyn.ring plan JOIN n3 2 west', plan],
    ]);
    for (const words of ['leave n3', 'remove n3', 'weight n3 4']) {
      expect(await harness.run('dyn.ring', 'plan', ...words.split(' '))).to.deep.equal(plan);
    }
    expect(calls.map(([, change]) => change)).to.deep.equal([
      { kind: 'join', name: 'n3', weight: 1, zone: '' },
      { kind: 'join', name: 'n3', weight: 2, zone: 'west' },
      { kind: 'leave', node: 'n3' },
      { kind: 'remove', node: 'n3' },
      { kind: 'weight', node: 'n3', weight: 4 },
    ]);
  });

  it('PLAN replies with a flat array in RESP2 and a map in RESP3', async () => {
    const { node, session } = harness;
    const reply = await node.start(session, 'dyn.ring plan join n3');
    const fields = [
      '$5 moves :2 $11 lower_bound :1 $9 transfers',
      '*2 *3 :7 $2 n2 $2 n1 *3 :9 NIL $2 n3 ',
    ].join(' ');
    const lines = (protocol: 2 | 3): string => encoded(reply, protocol).replaceAll('\r\n', ' ');
    expect(lines(2)).to.equal(`*6 ${fields.replace('NIL', '$-1')}`);
    expect(lines(3)).to.equal(`%3 ${fields.replace('NIL', '_')}`);
  });

  it('OWNERS lists the owners of a key', async () => {
    await harness.expectReplies([['dyn.ring owners a', ['n1']]]);
  });
});

describe('a node that is not allowed to serve clients', () => {
  it('accepts the settings of a connection, which apply once it serves again', async () => {
    const harness = new CommandHarness();
    harness.node.refusal = { scope: 'everything', text: 'CLUSTERDOWN rebuilding' };
    await harness.run('dyn.quorum', 'w', 1);
    await harness.run('dyn.policy', 'quorum-strict', 'yes');
    expect(await harness.run('dyn.context', 'track', 'on')).to.equal('+OK');
    expect(harness.session).to.include({ w: 1, strict: true });
  });

  it('rejects all but diagnostic commands, or only writes, depending on the restriction', async () => {
    const harness = new CommandHarness();
    const text =
      'CLUSTERDOWN this node was removed from its ring: restart it with an empty data directory';
    await harness.run('set', 'a', 1);
    harness.node.refusal = { scope: 'everything', text };
    for (const line of ['get a', 'set a 2', 'keys *', 'dyn.get a', 'dyn.put a  1']) {
      expect(await harness.run(...line.split(' ')), line).to.equal(`-${text}`);
    }
    for (const line of ['info', 'dyn.ring status', 'config get port']) {
      const reply = await harness.run(...line.split(' '));
      expect(String(reply), line).not.to.match(/^-/);
    }
    harness.node.refusal = { scope: 'writes', text };
    expect(await harness.run('get', 'a')).to.equal('1');
    for (const line of ['set a 2', 'del a', 'incr a', 'flushall']) {
      expect(await harness.run(...line.split(' ')), line).to.equal(`-${text}`);
    }
    await harness.expectReplies([
      ['multi', '+OK'],
      ['get a', '+QUEUED'],
      ['set a 2', `-${text}`],
      ['exec', '-EXECABORT Transaction discarded because of previous errors.'],
      ['get a', '1'],
    ]);
  });

  it('aborts an EXEC whose writes were queued before writes were disabled', async () => {
    const harness = new CommandHarness();
    const text = 'CLUSTERDOWN two processes run as this node';
    await harness.expectReplies([
      ['multi', '+OK'],
      ['set a 2', '+QUEUED'],
    ]);
    harness.node.refusal = { scope: 'writes', text };
    await harness.expectReplies([
      ['exec', `-EXECABORT Transaction discarded because of: ${text}`],
      ['get a', null],
    ]);
  });
});
