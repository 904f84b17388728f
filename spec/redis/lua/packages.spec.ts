/**
 * Replays the unmodified Lua scripts of popular npm packages. Each script is recorded while its
 * package runs against redis-server, then rerun on our engine with the same command replies. It
 * must call the same commands and return the same bytes.
 */
import { createRequire } from 'node:module';
import { FlowProducer, Queue, Worker } from 'bullmq';
import { expect } from 'chai';
import { Redis } from 'ioredis';
import { RedisStore } from 'rate-limit-redis';
import { RateLimiterRedis } from 'rate-limiter-flexible';
import { compileScript } from '../../../lib/redis/lua/script.ts';
import { ScriptAnalyzer } from '../../commands/scripting/script-analyzer.ts';
import { describeIfInstalled, useRedis } from '../../support/server-process.ts';
import { cpuLimitCheck, encodeResp } from './engines.ts';
import { ScriptRecorder, type ScriptRecording } from './recorder.ts';

/** Reruns a recorded script on our engine and returns its encoded reply. */
function replay({ source, keys, argv, calls, protocol }: ScriptRecording): string {
  let count = 0;
  const call = (args: Buffer[]) => {
    const expected = calls[count];
    count += 1;
    expect(args.map(String), `command ${count}`).to.deep.equal(expected?.args);
    return expected?.reply ?? null;
  };
  const reply = compileScript(source).run({
    keys,
    argv,
    seed: 0,
    call,
    checkLimits: cpuLimitCheck(2000),
  });
  expect(count, 'commands called').to.equal(calls.length);
  return encodeResp(reply, protocol);
}

const analyzer = new ScriptAnalyzer();

function expectOnlyDeclaredKeys({ source, keys, calls }: ScriptRecording): void {
  for (const call of calls) {
    const args = call.args.map((word) => Buffer.from(word));
    for (const key of analyzer.commands.find(args)?.keysOf(args) ?? [])
      expect(String(key), source.toString()).to.be.oneOf(keys.map(String));
  }
}

/** Minimal type declarations for packages that ship none. */
interface Lock {
  extend(timeMs: number): Promise<Lock>;
  unlock(): Promise<void>;
}
type Redlock = new (clients: Redis[]) => { lock(resource: string, timeMs: number): Promise<Lock> };
type FastifyStore = new (
  continueExceeding: boolean,
  exponentialBackoff: boolean,
  redis: Redis,
  prefix: string,
) => {
  incr(ip: string, done: (error: Error | null) => void, windowMs: number, max: number): void;
};
interface BullJob {
  readonly id: string;
  promote(): Promise<void>;
  remove(): Promise<void>;
  update(data: object): Promise<void>;
}
type Bull = new (
  name: string,
  options: object,
) => {
  add(data: object, options?: object): Promise<BullJob>;
  process(run: () => Promise<string>): Promise<void>;
  on(event: string, listener: () => void): void;
  pause(): Promise<void>;
  resume(): Promise<void>;
  clean(graceMs: number, type: string): Promise<unknown>;
  empty(): Promise<void>;
  close(): Promise<void>;
};

const require = createRequire(import.meta.url);

const applications: { readonly [name: string]: (redis: Redis, port: number) => Promise<void> } = {
  async 'rate-limiter-flexible'(redis) {
    const limiter = new RateLimiterRedis({ storeClient: redis, points: 3, duration: 5 });
    for (let count = 0; count < 5; count += 1) await limiter.consume('user').catch(() => {});
    await limiter.penalty('user');
    await limiter.reward('user');
  },
  async 'rate-limit-redis'(redis) {
    const sendCommand = (name: string, ...args: string[]) =>
      redis.call(name, ...args) as Promise<number>;
    const store = new RedisStore({ sendCommand });
    await store.init({ windowMs: 5000 } as never);
    for (let count = 0; count < 3; count += 1) await store.increment('user');
    await store.get('user');
  },
  async '@fastify/rate-limit'(redis) {
    const Store = require('@fastify/rate-limit/store/RedisStore.js') as FastifyStore;
    for (const exponential of [false, true]) {
      const store = new Store(!exponential, exponential, redis, `limit-${exponential}-`);
      for (let count = 0; count < 5; count += 1) {
        await new Promise<void>((resolve, reject) => {
          store.incr('1.2.3.4', (error) => (error ? reject(error) : resolve()), 1000, 2);
        });
      }
    }
  },
  async redlock(redis) {
    const Locks = require('redlock') as Redlock;
    const lock = await new Locks([redis]).lock('resource', 1000);
    await (await lock.extend(2000)).unlock();
  },
  async bullmq(_, port) {
    const connection = { host: '127.0.0.1', port };
    const queue = new Queue('mail', { connection });
    const jobs = await queue.addBulk([
      { name: 'plain', data: { to: 'é', count: 1 } },
      { name: 'first', data: {}, opts: { priority: 2, jobId: 'own' } },
      { name: 'later', data: {}, opts: { delay: 60_000 } },
      { name: 'fails', data: {}, opts: { attempts: 2, backoff: 10 } },
    ]);
    await queue.add('repeated', {}, { deduplication: { id: 'once' } });
    await queue.upsertJobScheduler('daily', { every: 60_000 }, { name: 'report' });
    const flows = new FlowProducer({ connection });
    await flows.add({
      name: 'parent',
      queueName: 'mail',
      children: [{ name: 'child', queueName: 'mail', data: { a: 1 } }],
    });
    await flows.close();
    await queue.pause();
    await queue.resume();
    await jobs[2]?.promote();
    let failures = 0;
    const worker = new Worker(
      'mail',
      async (job) => {
        await job.updateProgress(50);
        await job.log('half of it');
        if (job.name !== 'fails') return 'done';
        failures += 1;
        throw new Error('no');
      },
      { connection, concurrency: 2 },
    );
    await new Promise<void>((resolve) => {
      worker.on('failed', () => failures === 2 && resolve());
    });
    await worker.close();
    await queue.getJobCounts();
    await queue.getJobs(['completed', 'failed']);
    await queue.retryJobs();
    await queue.clean(0, 100, 'completed');
    await queue.drain(true);
    await queue.obliterate({ force: true });
    await queue.close();
  },
  async bull(_, port) {
    const Queues = require('bull') as Bull;
    const queue = new Queues('mail', { redis: { host: '127.0.0.1', port } });
    const jobs = await Promise.all([
      queue.add({ to: 'a' }),
      queue.add({ to: 'b' }, { priority: 3 }),
      queue.add({ to: 'c' }, { delay: 60_000 }),
      queue.add({ to: 'd' }, { lifo: true }),
    ]);
    await queue.pause();
    await queue.resume();
    await jobs[0]?.update({ to: 'e' });
    await jobs[2]?.promote();
    await jobs[1]?.remove();
    const drained = new Promise<void>((resolve) => queue.on('drained', resolve));
    void queue.process(async () => 'done');
    await drained;
    await queue.clean(0, 'completed');
    await queue.empty();
    await queue.close();
  },
};

describeIfInstalled('redis-server', 'Lua scripts from npm packages', () => {
  const redis = useRedis();

  for (const [name, run] of Object.entries(applications)) {
    it(`runs the scripts of ${name} exactly as redis-server does, and classifies their key use`, async () => {
      const recorder = await ScriptRecorder.start(redis().port);
      const client = new Redis(recorder.port, '127.0.0.1');
      try {
        await run(client, recorder.port);
      } finally {
        client.disconnect();
        await recorder.stop();
      }
      expect(recorder.recordings.length, 'scripts that ran').to.be.greaterThan(1);
      for (const recording of recorder.recordings) {
        expect(replay(recording), recording.source.toString()).to.equal(recording.result);
        if (analyzer.accepts(recording.source)) expectOnlyDeclaredKeys(recording);
        else expect(name, recording.source.toString()).to.be.oneOf(['bull', 'bullmq']);
      }
    });
  }
});
