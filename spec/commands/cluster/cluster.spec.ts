import { expect } from 'chai';
import { clusterCommands } from '../../../lib/commands/cluster/cluster.ts';
import type { Command } from '../../../lib/commands/core/command.ts';
import type { Layout } from '../../../lib/model/ring/layout.ts';
import {
  createSlotMap,
  type SlotMap,
  type SlotMapMember,
} from '../../../lib/model/ring/slot-map.ts';
import { PreparedReply, type Reply } from '../../../lib/redis/resp/reply.ts';
import { OutputPages, ReplyWriter } from '../../../lib/redis/resp/resp-writer.ts';
import { FakeNode } from '../../support/fake-node.ts';

const [a, b, c, d] = ['a', 'b', 'c', 'd'].map((digit) => digit.repeat(40)) as [
  string,
  string,
  string,
  string,
];

/** Four partitions, two owners each. */
const layout: Layout = {
  version: 7,
  n: 2,
  partitions: 4,
  members: [a, b, c],
  weights: [1, 1, 1],
  zones: ['', '', ''],
  removed: [],
  owners: Uint16Array.of(0, 1, 0, 1, 1, 2, 2, 0),
};

function mapWith(states: { readonly [id: string]: SlotMapMember['state'] }, ids = [a, b, c]) {
  const members = ids.map((id, index) => ({
    id,
    host: '10.0.0.1',
    port: 7001 + index,
    peerPort: 17_001 + index,
    state: states[id] ?? 'up',
  }));
  return createSlotMap(layout, members, a);
}

function clusterOf(map: SlotMap): FakeNode {
  const harness = new FakeNode();
  harness.settings.applyDirective('cluster-enabled', ['yes']);
  harness.slotMap = map;
  return harness;
}

function execute(harness: FakeNode, line: string): unknown {
  return harness.runSync(harness.connect(), line);
}

function encoded(reply: Reply, protocol: 2 | 3): string {
  const writer = new ReplyWriter(new OutputPages());
  writer.write(reply, protocol);
  return Buffer.concat(writer.take()).toString();
}

function sampleRequests(rows: readonly Command[], parent = ''): string[] {
  return rows.flatMap(({ name, arity, subcommands = [] }) => {
    const line = [
      `${parent}${name}`,
      ...Array(Math.abs(arity) - (parent === '' ? 1 : 2)).fill('1'),
    ];
    return subcommands.length === 0 ? [line.join(' ')] : sampleRequests(subcommands, `${name} `);
  });
}

describe('the advertised address of a node that identifies itself as 127.0.0.1', () => {
  const singleNode = createSlotMap(
    { ...layout, n: 1, members: [a], owners: new Uint16Array(4) },
    [{ id: a, host: '127.0.0.1', port: 7001, peerPort: 17_001, state: 'up' }],
    a,
  );

  it('gives a remote client the address that it connected to', () => {
    const harness = clusterOf(singleNode);
    const hostTo = (address: string) => {
      const session = harness.connect(address);
      expect(JSON.stringify(harness.runSync(session, 'cluster slots'))).to.include('0,16383');
      return /(\S+):7001@/.exec(String(harness.runSync(session, 'cluster nodes')))?.[1];
    };
    expect(hostTo('127.0.0.1:7001')).to.equal('127.0.0.1');
    expect(hostTo('10.0.0.9:7001')).to.equal('10.0.0.9');
    expect(hostTo('[2001:db8::7]:7001')).to.equal('2001:db8::7');
    expect(hostTo('[::1]:7001')).to.equal('127.0.0.1');
  });
});

describe('a node with cluster mode disabled', () => {
  const harness = new FakeNode();
  for (const line of sampleRequests(clusterCommands)) {
    it(`rejects ${line} because cluster support is disabled`, () => {
      expect(execute(harness, line)).to.equal('-ERR This instance has cluster support disabled');
    });
  }
});

describe('CLUSTER', () => {
  const healthy = mapWith({});
  const node = (id: string, at: number) => ['10.0.0.1', 7001 + at, id, {}];

  it('SLOTS lists each master without replicas, then the owners of each range in preference order', () => {
    expect(execute(clusterOf(healthy), 'cluster slots')).to.deep.equal([
      [0, 0, node(a, 0)],
      [8192, 8192, node(b, 1)],
      [12_288, 12_288, node(c, 2)],
      [1, 8191, node(a, 0), node(b, 1)],
      [8193, 12_287, node(b, 1), node(c, 2)],
      [12_289, 16_383, node(c, 2), node(a, 0)],
    ]);
  });

  it('SLOTS lists only masters to node-redis, which allows a node one role', () => {
    const harness = clusterOf(healthy);
    const session = harness.connect();
    harness.runSync(session, 'client setinfo lib-name node-redis(app)');
    expect(harness.runSync(session, 'cluster slots')).to.deep.equal([
      [0, 8191, node(a, 0)],
      [8192, 12_287, node(b, 1)],
      [12_288, 16_383, node(c, 2)],
    ]);
  });

  it('SLOTS lists down owners after live owners', () => {
    expect(execute(clusterOf(mapWith({ [b]: 'down' })), 'cluster slots')).to.deep.equal([
      [0, 0, node(a, 0)],
      [8192, 8192, node(c, 2)],
      [1, 8191, node(a, 0), node(b, 1)],
      [8193, 12_287, node(c, 2), node(b, 1)],
      [12_288, 16_383, node(c, 2), node(a, 0)],
    ]);
  });

  it('SLOTS covers every slot exactly once, whichever members are down', () => {
    for (const states of [{}, { [a]: 'down' }, { [a]: 'down', [c]: 'down' }] as const) {
      const rows = execute(clusterOf(mapWith(states)), 'cluster slots') as [number, number][];
      const ends = rows
        .map(([start, end]) => [start, end])
        .sort((x, y) => (x[0] ?? 0) - (y[0] ?? 0));
      let next = 0;
      for (const [start, end = 0] of ends) {
        expect(start).to.equal(next);
        next = end + 1;
      }
      expect(next).to.equal(16_384);
    }
  });

  it('NODES lists every member as the master of the slots that it coordinates', () => {
    const map = mapWith({ [c]: 'suspect', [d]: 'joining' }, [d, a, b, c]);
    expect(execute(clusterOf(map), 'cluster nodes')).to.equal(
      `${a} 10.0.0.1:7002@17002 myself,master - 0 0 7 connected 0-8191\n` +
        `${b} 10.0.0.1:7003@17003 master - 0 0 7 connected 8192-12287\n` +
        `${c} 10.0.0.1:7004@17004 master,fail? - 0 0 7 connected 12288-16383\n` +
        `${d} 10.0.0.1:7001@17001 master - 0 0 7 connected\n`,
    );
  });

  it('NODES shows a down member as failed and without slots', () => {
    expect(execute(clusterOf(mapWith({ [b]: 'down' })), 'cluster nodes')).to.equal(
      `${a} 10.0.0.1:7001@17001 myself,master - 0 0 7 connected 0-8191\n` +
        `${b} 10.0.0.1:7002@17002 master,fail - 0 0 7 disconnected\n` +
        `${c} 10.0.0.1:7003@17003 master - 0 0 7 connected 8192-16383\n`,
    );
  });

  it('SHARDS lists one shard per distinct preference list', () => {
    const map = mapWith({ [b]: 'down', [d]: 'joining' }, [a, b, c, d]);
    const shown = (id: string, at: number, role: string, health = 'online') => ({
      id,
      port: 7001 + at,
      ip: '10.0.0.1',
      endpoint: '10.0.0.1',
      role,
      'replication-offset': 0,
      health,
    });
    expect(execute(clusterOf(map), 'cluster shards')).to.deep.equal([
      { slots: [0, 8191], nodes: [shown(a, 0, 'master'), shown(b, 1, 'replica', 'fail')] },
      { slots: [8192, 12_287], nodes: [shown(c, 2, 'master'), shown(b, 1, 'replica', 'fail')] },
      { slots: [12_288, 16_383], nodes: [shown(c, 2, 'master'), shown(a, 0, 'replica')] },
      { slots: [], nodes: [shown(d, 3, 'master')] },
    ]);
  });

  it('INFO reports cluster_state:ok as long as every slot has a live owner', () => {
    const shown = (map: SlotMap): string => String(execute(clusterOf(map), 'cluster info'));
    expect(shown(healthy)).to.match(/^cluster_state:ok\r\ncluster_slots_assigned:16384\r\n/);
    expect(shown(healthy)).to.include('cluster_known_nodes:3\r\ncluster_size:3\r\n');
    expect(shown(healthy)).to.include('cluster_current_epoch:7\r\n');
    const one = shown(mapWith({ [b]: 'down' }));
    expect(one).to.include('cluster_state:ok\r\n').and.include('cluster_slots_ok:16384\r\n');
    expect(one).to.include('cluster_size:2\r\n');
    const two = shown(mapWith({ [a]: 'suspect', [b]: 'down', [c]: 'down' }));
    expect(two).to.include('cluster_state:fail\r\n').and.include('cluster_slots_fail:4096\r\n');
    expect(two).to.include('cluster_slots_pfail:12288\r\n').and.include('cluster_slots_ok:0\r\n');
  });

  it('caches each reply until the slot map changes', () => {
    const harness = clusterOf(healthy);
    const session = harness.connect();
    for (const view of ['slots', 'shards', 'nodes', 'info']) {
      const reply = harness.start(session, `cluster ${view}`);
      expect(reply).to.be.instanceOf(PreparedReply);
      expect(harness.start(session, `cluster ${view}`)).to.equal(reply);
      const { reply: inner } = reply as PreparedReply;
      for (const protocol of [2, 3, 2] as const) {
        expect(encoded(reply as PreparedReply, protocol)).to.equal(encoded(inner, protocol));
      }
    }
    const before = harness.start(session, 'cluster slots');
    harness.slotMap = mapWith({ [b]: 'down' });
    expect(harness.start(session, 'cluster slots')).to.not.equal(before);
  });

  const harness = clusterOf(healthy);
  harness.keysInSlot = (slot) => slot * 2;
  const cases: readonly (readonly [line: string, answer: unknown])[] = [
    ['cluster myid', harness.ring.selfId],
    ['cluster keyslot foo{hash_tag}', 2515],
    ['cluster countkeysinslot 5', 10],
    ['cluster countkeysinslot 16384', '-ERR Invalid slot'],
    ['cluster countkeysinslot -1', '-ERR Invalid slot'],
    ['cluster countkeysinslot x', '-ERR value is not an integer or out of range'],
    ['cluster getkeysinslot 16384 1', '-ERR Invalid slot or number of keys'],
    ['cluster getkeysinslot 1 -1', '-ERR Invalid slot or number of keys'],
    ['cluster getkeysinslot x -1', '-ERR value is not an integer or out of range'],
    ['cluster meet 127.0.0.1 b', '-ERR Invalid TCP base port specified: b'],
    ['cluster meet 127.0.0.1 7000 b', '-ERR Invalid TCP bus port specified: b'],
    ['cluster meet 127.0.0.1 0', '-ERR Invalid node address specified: 127.0.0.1:0'],
    ['cluster meet 127.0.0.1 60000', '-ERR Invalid node address specified: 127.0.0.1:60000'],
    [`cluster replicas ${a}`, []],
    [`cluster slaves ${d}`, `-ERR Unknown node ${d}`],
    [`cluster count-failure-reports ${b}`, 0],
    ['cluster saveconfig', '+OK'],
    [`cluster forget ${a}`, "-ERR I tried hard but I can't forget myself..."],
    [`cluster forget ${d}`, `-ERR Unknown node ${d}`],
    ['cluster', "-ERR wrong number of arguments for 'cluster' command"],
    ['cluster addslots 1', "-ERR unknown subcommand 'addslots'. Try CLUSTER HELP."],
    ['readonly', '+OK'],
    ['readwrite', '+OK'],
    ['asking', '+OK'],
    ['select 0', '+OK'],
    ['select 1', '-ERR SELECT is not allowed in cluster mode'],
    ['select -1', '-ERR SELECT is not allowed in cluster mode'],
    ['select x', '-ERR value is not an integer or out of range'],
    ['move k 1', '-ERR MOVE is not allowed in cluster mode'],
    ['copy k l db 1', '-ERR Copying to another database is not allowed in cluster mode'],
    ['copy k l db 99', '-ERR DB index is out of range'],
  ];
  for (const [line, expected] of cases) {
    it(`returns the expected reply to ${line}`, () =>
      expect(execute(harness, line)).to.deep.equal(expected));
  }

  it('MEET contacts the node on the given bus port, or on port + 10000 by default', () => {
    const joins: unknown[] = [];
    harness.changes.join = (host, peerPort) => {
      joins.push([host, peerPort]);
    };
    expect(execute(harness, 'cluster meet 10.0.0.9 7000')).to.equal('+OK');
    expect(execute(harness, 'cluster meet node.example 7000 9000')).to.equal('+OK');
    expect(joins).to.deep.equal([
      ['10.0.0.9', 17_000],
      ['node.example', 9000],
    ]);
  });

  it('FORGET fails with an error that suggests DYN.RING REMOVE and DYN.RING LEAVE', () => {
    expect(execute(harness, `cluster forget ${b}`)).to.match(
      /DYN\.RING REMOVE b{40} .*DYN\.RING LEAVE/,
    );
  });

  it('reports cluster mode and a single database in HELLO and INFO', async () => {
    const session = harness.connect();
    expect(harness.runSync(session, 'hello')).to.include({ mode: 'cluster' });
    harness.runSync(session, 'set k v');
    const text = await harness.run(session, 'info');
    expect(text).to.include('redis_mode:cluster\r\n').and.include('cluster_enabled:1\r\n');
    expect(text).to.include('db0:keys=1,').and.not.include('db1:');
  });

  it('rejects no-cluster scripts and SORT BY patterns in cluster mode', async () => {
    const session = harness.connect();
    expect(await harness.run(session, 'eval', '#!lua flags=no-cluster\nreturn 1', '0')).to.equal(
      "-ERR Can not run script on cluster, 'no-cluster' flag is set.",
    );
    expect(await harness.run(session, 'sort k by w*')).to.equal(
      '-ERR BY option of SORT denied in Cluster mode.',
    );
  });
});
