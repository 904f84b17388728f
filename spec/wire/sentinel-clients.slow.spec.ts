/** Runs real Sentinel clients, configured only with addresses, against a ring whose nodes fail. */

import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { expect } from 'chai';
import { Redis } from 'ioredis';
import { createSentinel } from 'redis';
import { reservePorts } from '../support/ports.ts';
import { RawClient } from '../support/raw-client.ts';
import { RingProcess, until } from '../support/ring-process.ts';
import { root } from '../support/root.ts';
import { Child, describeIfInstalled } from '../support/server-process.ts';

const name = 'mymaster';
const host = '127.0.0.1';
const nodes = 4;
const maxWrites = 100_000;
const writeGapMs = 20;

interface Writer {
  readonly label: string;
  acknowledged(): readonly string[];
  stop(): Promise<unknown>;
}

function startWriter(
  label: string,
  set: (key: string) => Promise<unknown>,
  close: () => unknown,
): Writer {
  const keys: string[] = [];
  let isStopped = false;
  const write = async (): Promise<void> => {
    for (let number = 0; number < maxWrites && !isStopped; number += 1) {
      const key = `${label}:${number}`;
      if ((await set(key).catch(String)) === 'OK') keys.push(key);
      await delay(writeGapMs);
    }
  };
  void write();
  const stop = async (): Promise<void> => {
    isStopped = true;
    await close();
  };
  return { label, acknowledged: () => keys, stop };
}

describeIfInstalled('python3-redis', 'Sentinel clients of a ring', () => {
  let ring: RingProcess;
  let firstPort: number;
  let sentinels: { host: string; port: number }[];
  let writers: readonly Writer[] = [];

  before(async () => {
    firstPort = await reservePorts(2 * nodes);
    sentinels = Array.from({ length: nodes }, (_, index) => ({ host, port: firstPort + index }));
    ring = await RingProcess.start({
      nodes,
      directives: ['--partitions', '16'],
      nodeDirectives: (index) => [
        ...['--sentinel-port', `${firstPort + index}`],
        ...['--sentinel-replica-port', `${firstPort + nodes + index}`],
      ],
    });
    await ring.waitUntilStable();
    const ioredis = new Redis({ name, sentinels: [...sentinels] }).on('error', () => {});
    const nodeRedis = createSentinel({ name, sentinelRootNodes: [...sentinels] });
    await nodeRedis.on('error', () => {}).connect();
    const script = join(root, 'spec/wire/sentinel-writer.py');
    const python = new Child('/usr/bin/python3', [
      script,
      ...sentinels.map(({ port }) => `${port}`),
    ]);
    writers = [
      startWriter(
        'ioredis',
        (key) => ioredis.set(key, key),
        () => ioredis.disconnect(),
      ),
      startWriter(
        'node-redis',
        (key) => nodeRedis.set(key, key),
        () => nodeRedis.destroy(),
      ),
      {
        label: 'redis-py',
        acknowledged: () => python.stdout.split('\n').slice(0, -1),
        stop: () => python.kill('SIGKILL'),
      },
    ];
    await allKeepWriting();
  });

  after(async () => {
    await Promise.all(writers.map((writer) => writer.stop()));
    await ring.remove();
  });

  async function allKeepWriting(): Promise<void> {
    for (const { label, acknowledged } of writers) {
      const target = acknowledged().length + 5;
      await until(`${label} writes`, async () => acknowledged().length >= target);
    }
  }

  async function expectNoLostWrites(reader = 0): Promise<void> {
    const keys = writers.flatMap((writer) => writer.acknowledged());
    expect(await ring.node(reader).client.mget(keys)).to.deep.equal(keys);
  }

  /** Sends a SENTINEL subcommand about the master, and returns the reply joined by commas. */
  async function ask(index: number, subcommand: string): Promise<string> {
    const client = await RawClient.connect(firstPort + index);
    return String(await client.command('SENTINEL', subcommand, name).finally(() => client.close()));
  }

  async function masterIndex(asked = 0): Promise<number> {
    // A node that has left the ring refuses the connection.
    const address = await ask(asked, 'get-master-addr-by-name').catch(String);
    return ring.nodes.findIndex(({ port }) => address === `${host},${port}`);
  }

  it('read from a replica port with the role slave', async () => {
    await ring.node(0).client.set('read', 'me');
    const reader = new Redis({ name, sentinels: [...sentinels], role: 'slave' });
    const replies = await Promise.all([reader.get('read'), reader.role()]);
    reader.disconnect();
    const { port } = ring.node(await masterIndex());
    expect(replies).to.deep.equal(['me', ['slave', host, port, 'connected', 0]]);
  });

  it('get the same new master from every node after SENTINEL FAILOVER', async () => {
    const before = await masterIndex();
    expect(await ask(1, 'FAILOVER')).to.equal('OK');
    await until('all nodes name one other master', async () => {
      const named = new Set(await Promise.all(ring.nodes.map((_, index) => masterIndex(index))));
      return named.size === 1 && !named.has(before) && !named.has(-1);
    });
  });

  it('are notified and keep writing when the master is killed', async () => {
    const killed = await masterIndex();
    const survivor = (killed + 1) % nodes;
    const events = await RawClient.connect(firstPort + survivor);
    await events.command('PSUBSCRIBE', '*');
    const receive = async (event: string): Promise<void> => {
      for (let last = ''; !last.startsWith(`pmessage,*,${event}`);) last = `${await events.next()}`;
    };
    await ring.node(killed).kill('SIGKILL');
    await receive(`+switch-master,${name} ${host} ${ring.node(killed).port} ${host} `);
    const replicaPort = firstPort + nodes + killed;
    const replica = `slave ${host}:${replicaPort} ${host} ${replicaPort} @ ${name} ${host} `;
    await receive(`+sdown,${replica}`);
    expect(await ask(survivor, 'REPLICAS')).to.include('flags,s_down,slave,disconnected');
    expect(await ask(survivor, 'SENTINELS')).to.include('flags,s_down,sentinel,disconnected');
    await allKeepWriting();
    await ring.restart(killed);
    await receive(`-sdown,${replica}`);
    await events.close();
    await ring.waitUntilAllUp();
    await expectNoLostWrites();
  });

  it('keep writing through a rolling restart', async () => {
    for (const [index, node] of ring.nodes.entries()) {
      await node.kill('SIGTERM');
      await allKeepWriting();
      await ring.restart(index);
      await ring.waitUntilAllUp();
    }
    await expectNoLostWrites();
  });

  it('move away from a master that leaves the ring but keeps running', async () => {
    const index = await masterIndex();
    const leaver = ring.node(index);
    await leaver.client.call('DYN.RING', 'LEAVE', leaver.name);
    await ring.waitForRemoval(leaver);
    await allKeepWriting();
    await until('all writers have left', async () =>
      (await leaver.client.info('clients')).includes('connected_clients:1\r'),
    );
    await expectNoLostWrites((index + 1) % nodes);
  });

  it('are disconnected from a master that loses its quorum, and are not sent back', async () => {
    const index = Math.max(await masterIndex(0), await masterIndex(1));
    const clients = await Promise.all(
      [ring.node(index).port, firstPort + index].map((port) => RawClient.connect(port)),
    );
    await Promise.all(clients.map((client) => client.command('PING')));
    await Promise.all(ring.nodes.toSpliced(index, 1).map((node) => node.kill()));
    await Promise.all(clients.map((client) => client.readUntilClosed()));
    expect(await ask(index, 'GET-MASTER-ADDR-BY-NAME').catch(String)).to.include('ECONNREFUSED');
  });
});
