/** The number of peer frames that common workloads take, including pings and gossip. */

import { createRequire } from 'node:module';
import { expect } from 'chai';
import type { CommandArg } from './sim-connection.ts';
import { SimRing } from './sim-ring.ts';

const range = (length: number): number[] => Array.from({ length }, (_, at) => at);

/** A message or a log append takes about 0.2 ms, as between processes on one machine. */
async function settledRing(nodes: number): Promise<SimRing> {
  const ring = await new SimRing(1, { nodes, network: { delayMs: () => 0.15 } }).bootstrap();
  for (const { disk } of ring.machines) disk.slowness = 0.2;
  await ring.time.advance(6000);
  return ring;
}

/** Runs `count` operations as a warm-up, and then again to count their frames. */
async function framesPerOperation(
  ring: SimRing,
  count: number,
  run: (count: number) => Promise<unknown>,
): Promise<number> {
  const frames = async (): Promise<number> => {
    let total = 0;
    for (const node of ring.present)
      total += Number((await ring.info(node)).get('peer_frames_sent'));
    return total;
  };
  await ring.time.run(run(count));
  await ring.time.advance(2000);
  const before = await frames();
  await ring.time.run(run(count));
  await ring.time.advance(50);
  return ((await frames()) - before) / count;
}

const { addStandardJob, moveToActive, moveToFinished } = createRequire(import.meta.url)(
  'bullmq/dist/cjs/scripts/index.js',
);
const prefix = 'bull:jobs:';
const keysOf = (names: string): string[] => names.split(' ').map((name) => prefix + name);
const workerKeys = keysOf('wait active prioritized events stalled limiter delayed paused meta pc');
const producerKeys = keysOf('wait paused meta id completed delayed active events marker');
const marker = `${prefix}marker`;
/** The MessagePack arguments that BullMQ sends for a job that is removed on completion. */
const packed = (text: string): Buffer => Buffer.from(text, 'latin1');
const jobArgs = packed('\x9a\xaabull:jobs:\xa0\xa3job\x01\xc0\xc0\xc0\xc0\xc0\xc0');
const jobOptions = packed('\x82\xa8attempts\x00\xb0removeOnComplete\xc3');
const workerOptions = packed(
  '\x85\xa5token\xa1t\xaclockDuration\xcdu0\xa8keepJobs\x81\xa5count\x00\xa8attempts\x00\xaemaxMetricsSize\xa0',
);

/** Runs jobs with BullMQ's scripts. Each node serves a producer, and a worker for five jobs at a time. */
async function runJobs(ring: SimRing, count: number): Promise<void> {
  const shas = new Map<object, string>();
  for (const script of [addStandardJob, moveToActive, moveToFinished])
    shas.set(script, (await ring.connect(0).send('SCRIPT', 'LOAD', script.content)) as string);
  const connect = (node: number) => {
    const connection = ring.connect(node);
    return (script: object, keys: string[], ...args: CommandArg[]) =>
      connection.send('EVALSHA', shas.get(script) ?? '', keys.length, ...keys, ...args);
  };
  let unsent = count;
  let unfinished = count;
  const produce = async (node: number): Promise<void> => {
    const call = connect(node);
    while (unsent > 0) {
      unsent -= 1;
      expect(await call(addStandardJob, producerKeys, jobArgs, '{}', jobOptions)).to.match(/^\d+$/);
    }
  };
  const work = (node: number): Promise<unknown> => {
    const call = connect(node);
    const blocking = ring.connect(node);
    let waiting: PromiseLike<unknown> | undefined;
    const idOf = (reply: unknown): unknown => (reply as unknown[])[1];
    const runOneAtATime = async (): Promise<void> => {
      while (unfinished > 0) {
        let id = idOf(await call(moveToActive, [...workerKeys, marker], prefix, 1, workerOptions));
        if (!id) {
          waiting ??= blocking.send('BZPOPMIN', marker, 0.02).then(() => {
            waiting = undefined;
          });
          await waiting;
        }
        for (; id; unfinished -= 1) {
          const keys = [...workerKeys, ...keysOf(`completed ${id} metrics:completed marker`)];
          const result = [`${id}`, 1, 'returnvalue', 'null', 'completed', 1];
          id = idOf(await call(moveToFinished, keys, ...result, prefix, workerOptions, ''));
        }
      }
    };
    return Promise.all(range(5).map(runOneAtATime));
  };
  await Promise.all([...ring.present.map(produce), ...ring.present.map(work)]);
}

describe('peer frames', () => {
  it("are at most 4.5 for one client's HSET", async () => {
    const ring = await settledRing(3);
    const connections = ring.present.map((node) => ring.connect(node));
    const frames = await framesPerOperation(ring, 300, async (count) => {
      for (const at of range(count))
        await connections[at % 3]?.send('HSET', `hash${at % 20}`, `field${at % 7}`, at);
    });
    expect(frames).to.be.within(3, 4.5);
  });

  for (const nodes of [3, 5]) {
    it(`are at most 10 for a BullMQ job on ${nodes} nodes`, async () => {
      const ring = await settledRing(nodes);
      const frames = await framesPerOperation(ring, 150, (count) => runJobs(ring, count));
      expect(frames).to.be.within(1, 10);
      expect(await ring.run(1, 'GET', `${prefix}id`)).to.equal('300');
      expect(await ring.run(1, 'EXISTS', ...keysOf('wait active 1 300'))).to.equal(0);
    });
  }
});
