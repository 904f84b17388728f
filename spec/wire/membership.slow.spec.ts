/**
 * Tests membership changes on real processes, covering operator commands and their effect on
 * clients.
 */

import { once } from 'node:events';
import { cpSync, rmSync } from 'node:fs';
import { expect } from 'chai';
import type { Redis } from 'ioredis';
import { reservePorts } from '../support/ports.ts';
import { RingNode, until } from '../support/ring-process.ts';
import { valueForKey } from '../support/steady-load.ts';

const keys = Array.from({ length: 100 }, (_, index) => `member:${index}`);

/** A group of nodes on consecutive ports that tests start individually. */
class NodeGroup {
  readonly nodes: readonly RingNode[];

  static async create(count: number): Promise<NodeGroup> {
    return new NodeGroup(count, await reservePorts(count));
  }

  private constructor(count: number, first: number) {
    const indexes = Array.from({ length: count }, (_, index) => index);
    this.nodes = indexes.map((index) => new RingNode(index, first + index, { nodes: count }));
  }

  at(index: number): RingNode {
    const node = this.nodes[index];
    if (node === undefined) throw new Error(`there is no node ${index}`);
    return node;
  }

  /** Starts a node without seeds, so that it creates its own ring. */
  bootstrap(index: number, ...directives: readonly string[]): void {
    this.at(index).spawn(directives);
  }

  /** Starts a node with the first node as its seed. */
  join(index: number, ...directives: readonly string[]): void {
    this.at(index).spawn(['--seeds', this.seed(0), ...directives]);
  }

  seed(index: number): string {
    return `127.0.0.1:${this.at(index).peerPort}`;
  }

  /**
   * Waits until exactly these nodes form a ring, all are up, and no layout change is in progress.
   */
  async waitForRing(...indexes: readonly number[]): Promise<void> {
    const names = indexes.map((index) => this.at(index).name).sort();
    for (const index of indexes) {
      const node = this.at(index);
      await until(`${node.name} sees ${names} up\n${node.log}`, async () => {
        if ((await node.info('ring_transition')) !== '0') return false;
        const members = await node.members();
        const up = members.filter(({ state }) => state === 'up').map(({ name }) => name);
        return members.length === up.length && up.sort().join() === names.join();
      });
    }
  }

  async remove(): Promise<void> {
    for (const node of this.nodes) {
      node.disconnect();
      if (node.isStarted) await node.kill('SIGKILL');
      rmSync(node.dir, { recursive: true, force: true });
    }
  }
}

/** Returns the reply as a string, or the error message. */
function outcome(client: Redis, ...words: readonly string[]): Promise<string> {
  const [name = '', ...args] = words;
  return client
    .call(name, ...args)
    .then(String, (error: unknown) => (error instanceof Error ? error.message : String(error)));
}

async function waitForError(node: RingNode, pattern: RegExp, ...words: readonly string[]) {
  await until(`${node.name} replies with ${pattern}\n${node.log}`, async () =>
    pattern.test(await outcome(node.client, ...words)),
  );
}

const library = "#!lua name=own\nredis.register_function('own', function() return 1 end)";

describe('a ring that grows from a single node', () => {
  let group: NodeGroup;

  before(async () => {
    group = await NodeGroup.create(5);
    group.bootstrap(0);
    const { client } = group.at(0);
    await until('the first node is up', async () => (await client.ping()) === 'PONG');
    await Promise.all(keys.map((key) => client.set(key, valueForKey(key))));
    group.join(1);
    group.join(2);
    await group.waitForRing(0, 1, 2);
  });

  after(() => group.remove());

  async function expectKeys(...indexes: readonly number[]): Promise<void> {
    for (const index of indexes) {
      const found = await group.at(index).client.mget(keys);
      expect(found, group.at(index).name).to.deep.equal(keys.map(valueForKey));
    }
  }

  it('replicates the existing data to the nodes that join', async () => {
    await expectKeys(0, 1, 2);
    const held = await Promise.all(keys.map((key) => group.at(2).local(key)));
    expect(held).to.deep.equal(keys.map((key) => [valueForKey(key)]));
    expect(await group.at(1).client.set('later', 'x')).to.equal('OK');
    expect(await group.at(2).client.get('later')).to.equal('x');
    expect(await group.at(1).client.get('missing')).to.equal(null);
  });

  it('lets a flushed node join without disconnecting ordinary clients or flushing the ring', async () => {
    const newcomer = group.at(3);
    group.bootstrap(3);
    await until('the newcomer is up', async () => (await newcomer.client.ping()) === 'PONG');
    const words = ['DYN.RING', 'JOIN', '127.0.0.1', String(group.at(1).peerPort)];
    const { client } = newcomer;
    const ended: unknown[] = [];
    client.on('close', () => ended.push('close'));
    await client.set('own', '1');
    await client.call('FUNCTION', 'LOAD', library);
    expect(await outcome(client, ...words)).to.match(/^ERR node is not empty: FLUSHALL, /);
    expect(await client.get('nothing')).to.equal(null);
    await client.flushall();
    expect(await outcome(client, ...words)).to.match(/^ERR node is not empty: FUNCTION FLUSH, /);
    await client.call('FUNCTION', 'FLUSH');
    const [worker, cache] = [client.duplicate(), client.duplicate({ retryStrategy: () => null })];
    const waited = outcome(worker, 'BLPOP', 'jobs', '0');
    await until('the client is blocked', async () =>
      /blocked_clients:1/.test(await client.info('clients')),
    );
    await cache.call('CLIENT', 'TRACKING', 'ON');
    const cacheClosed = once(cache, 'close');
    expect(await outcome(client, ...words)).to.equal('OK');
    expect(await waited, 'blocked clients are released when the node joins').to.match(
      /^UNBLOCKED /,
    );
    await cacheClosed;
    for (const other of [worker, cache]) other.disconnect();
    await group.waitForRing(0, 1, 2, 3);
    await expectKeys(0, 3);
    expect(await client.get('own')).to.equal(null);
    expect(ended).to.deep.equal([]);
    expect(await outcome(client, ...words)).to.equal('ERR this node is already a member of a ring');
  });

  it('accepts exactly one of two concurrent ring changes', async () => {
    const before = Number(await group.at(0).info('ring_version'));
    const outcomes = await Promise.all([
      outcome(group.at(0).client, 'DYN.RING', 'WEIGHT', 'n1', '2'),
      outcome(group.at(2).client, 'DYN.RING', 'WEIGHT', 'n2', '2'),
    ]);
    expect(outcomes.sort()).to.deep.equal(['ERR another change is in progress', 'OK']);
    await group.waitForRing(0, 1, 2, 3);
    for (const index of [0, 1, 2, 3]) {
      expect(Number(await group.at(index).info('ring_version'))).to.equal(before + 1);
    }
    await expectKeys(0, 3);
  });

  it('loses no data when a member leaves, and the former member rejects clients', async () => {
    expect(await outcome(group.at(1).client, 'DYN.RING', 'LEAVE', 'n4')).to.equal('OK');
    await group.waitForRing(0, 1, 2);
    await waitForError(group.at(3), /^CLUSTERDOWN this node has left its ring/, 'GET', 'x');
    await group.at(3).kill('SIGTERM');
    await expectKeys(0, 1, 2);
  });

  it('rejects DYN.RING JOIN from a node with a different cluster-name', async () => {
    const stranger = group.at(4);
    group.bootstrap(4, '--cluster-name', 'other');
    await until(
      'the node with the other cluster-name is up',
      async () => (await stranger.client.ping()) === 'PONG',
    );
    const words = ['DYN.RING', 'JOIN', '127.0.0.1', String(group.at(0).peerPort)];
    expect(await outcome(stranger.client, ...words)).to.equal(
      `ERR no node with this cluster-name is reachable at ${group.seed(0)}`,
    );
    expect(await stranger.client.set('still', 'fine')).to.equal('OK');
    await stranger.kill('SIGTERM');
    await group.waitForRing(0, 1, 2);
  });

  it('makes a joining node exit with status 1 if its partition count differs', async () => {
    rmSync(group.at(4).dir, { recursive: true, force: true });
    group.join(4, '--partitions', '64');
    const { code, stderr, stdout } = await group.at(4).child.exited;
    expect(code).to.equal(1);
    expect(stderr + stdout).to.match(/partitions is 64 .* created with 1024/);
  });

  it('rejects writes on both processes when a data directory is cloned', async () => {
    const [original, copy] = [group.at(2), group.at(4)];
    await original.kill('SIGTERM');
    rmSync(copy.dir, { recursive: true, force: true });
    cpSync(original.dir, copy.dir, { recursive: true });
    group.join(2);
    await group.waitForRing(0, 1, 2);
    copy.spawn([]);
    const twin = /^CLUSTERDOWN two processes run as this node/;
    for (const node of [original, copy]) await waitForError(node, twin, 'SET', 'a', '1');
    expect(await group.at(0).client.set('a', '1'), 'other nodes still accept writes').to.equal(
      'OK',
    );
    for (const node of [original, copy]) await node.kill('SIGTERM');
    group.join(2);
    await group.waitForRing(0, 1, 2);
    expect(await original.client.set('a', '2')).to.equal('OK');
    await expectKeys(0, 1, 2);
  });

  it('detects that the first node lost its disk, and readmits it with --replace-node', async () => {
    const firstNode = group.at(0);
    await firstNode.kill('SIGKILL');
    rmSync(firstNode.dir, { recursive: true, force: true });
    group.bootstrap(0);
    const text = /^CLUSTERDOWN this node has lost its data: .* --replace-node n1$/;
    await waitForError(firstNode, text, 'GET', 'member:1');
    await waitForError(firstNode, text, 'SET', 'member:1', 'x');
    expect(await group.at(1).client.get('member:1')).to.equal(valueForKey('member:1'));
    await firstNode.kill('SIGTERM');
    rmSync(firstNode.dir, { recursive: true, force: true });
    firstNode.spawn(['--seeds', group.seed(1), '--replace-node', 'n1']);
    await group.waitForRing(0, 1, 2);
    await expectKeys(0, 1, 2);
  });
});
