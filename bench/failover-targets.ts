/** The deployments that the failover benchmark compares, and how one of their servers fails. */

import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Redis } from 'ioredis';
import { reservePorts } from '../spec/support/ports.ts';
import { Child, createTempDirectory } from '../spec/support/server-process.ts';
import { TrialHarness } from '../spec/trials/trial-harness.ts';

export const faultNames = ['paused', 'cut off', 'killed', 'restarted'] as const;
type Fault = (typeof faultNames)[number];

export interface FailoverTarget {
  readonly clients: readonly Redis[];
  /** Starts a fault and returns its end. */
  inject(fault: Fault): Promise<() => unknown>;
  close(): Promise<void>;
}

export function startFailoverTarget(name: string, nodes: number): Promise<FailoverTarget> {
  if (name === 'sentinel') return startSentinel();
  if (name === 'strict' || name === 'default') return startRing(name === 'strict', nodes);
  throw new Error(`unknown target ${name}`);
}

/** The clients use the nodes that stay healthy. */
async function startRing(isStrict: boolean, nodes: number): Promise<FailoverTarget> {
  const harness = new TrialHarness(['links']);
  const ring = await harness.start({
    nodes,
    directives: ['--quorum-strict', isStrict ? 'yes' : 'no'],
  });
  const others = [...ring.nodes.keys()].slice(1);
  const clients = [...others, ...others].map((index) => ring.node(index).connect());
  return {
    clients,
    async inject(fault) {
      if (fault === 'cut off') {
        harness.links.setBetween([0], others, { isCut: true });
        return () => harness.links.setBetween([0], others);
      }
      await ring
        .node(0)
        .kill(({ paused: 'SIGSTOP', killed: 'SIGKILL', restarted: 'SIGTERM' } as const)[fault]);
      return () => (fault === 'paused' ? ring.node(0).kill('SIGCONT') : ring.restart(0));
    },
    close() {
      for (const client of clients) client.disconnect();
      return harness.close();
    },
  };
}

/** Sentinel gets the ring's failure timeout. A master that is cut off is simulated by a pause. */
async function startSentinel(): Promise<FailoverTarget> {
  const first = await reservePorts(6);
  const children = new Map<number, Child>();
  const start = async (
    port: number,
    lines: readonly string[],
    ...flags: readonly string[]
  ): Promise<void> => {
    const dir = createTempDirectory();
    const file = join(dir, 'redis.conf');
    writeFileSync(file, [`port ${port}`, 'bind 127.0.0.1', `dir ${dir}`, ...lines].join('\n'));
    const child = new Child('redis-server', [file, ...flags]);
    children.set(port, child);
    await child.waitForOutput(/Ready to accept connections|\+monitor/);
  };
  const startServer = (port: number, master: number): Promise<void> =>
    start(port, [
      'repl-diskless-sync-delay 0',
      port === master ? '' : `replicaof 127.0.0.1 ${master}`,
    ]);
  for (const at of [0, 1, 2]) await startServer(first + at, first);
  const sentinels = [3, 4, 5].map((at) => ({ host: '127.0.0.1', port: first + at }));
  for (const { port } of sentinels)
    await start(
      port,
      [
        `sentinel monitor m 127.0.0.1 ${first} 2`,
        'sentinel down-after-milliseconds m 800',
        'sentinel failover-timeout m 2000',
      ],
      '--sentinel',
    );
  const control = new Redis(first + 3, '127.0.0.1');
  const masterPort = async (): Promise<number> =>
    Number(((await control.call('SENTINEL', 'get-master-addr-by-name', 'm')) as string[])[1]);
  const clients = Array.from({ length: 8 }, () =>
    new Redis({ sentinels, name: 'm', failoverDetector: true, disconnectTimeout: 50 }).on(
      'error',
      () => undefined,
    ),
  );
  return {
    clients,
    async inject(fault) {
      const port = await masterPort();
      const master = children.get(port);
      if (fault === 'paused' || fault === 'cut off') {
        master?.process.kill('SIGSTOP');
        return () => master?.process.kill('SIGCONT');
      }
      await master?.kill(fault === 'killed' ? 'SIGKILL' : 'SIGTERM');
      return async () => startServer(port, await masterPort());
    },
    async close() {
      for (const client of [control, ...clients]) client.disconnect();
      await Promise.all([...children.values()].map((child) => child.kill('SIGKILL')));
    },
  };
}
