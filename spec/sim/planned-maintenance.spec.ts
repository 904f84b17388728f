/**
 * Planned maintenance must be invisible to clients. Commands of every kind are sent through all
 * nodes while nodes restart, join and leave.
 */
import { expect } from 'chai';
import { SimRing } from './sim-ring.ts';

const script = 'redis.call("INCR", KEYS[1]) return redis.call("EXPIRE", KEYS[1], 100)';
/** Request templates. `|` separates pipelined commands, and `n` increases over time. */
const requests: readonly ((n: number) => string)[] = [
  (n) => `SET plain${n % 40} ${n}`,
  (n) => `GET plain${n % 40}`,
  (n) => `INCR count${n % 9}`,
  (n) => `SET lock${n % 9} mine NX PX 30`,
  (n) => `MSET plain${n % 9} 1 plain${n % 13} 2`,
  () => 'MGET plain1 plain2 plain3',
  (n) => `DEL plain${n % 9} list${n % 3}`,
  (n) => `HSET hash${n % 5} field${n % 30} ${n}`,
  (n) => `HGETALL hash${n % 5}`,
  (n) => `SADD set${n % 5} ${n % 50}`,
  (n) => `SPOP set${n % 5}`,
  () => 'SINTERSTORE {set}both {set}1 {set}2',
  (n) => `ZADD board ${n % 100} member${n % 40}`,
  () => 'ZRANGE board 0 9 REV WITHSCORES',
  (n) => `RPUSH queue ${n}`,
  () => 'BLPOP queue 0.05',
  () => 'LMOVE queue done LEFT RIGHT',
  (n) => `XADD stream MAXLEN ~ 50 * job ${n}`,
  () => 'XREADGROUP GROUP workers one COUNT 1 STREAMS stream >',
  (n) => `MULTI|INCR whole${n % 9}|EXPIRE whole${n % 9} 100|EXEC`,
  (n) => `WATCH seen${n % 9}|GET seen${n % 9}|MULTI|SET seen${n % 9} ${n}|EXEC`,
  (n) => `EVAL|script${n % 9}`,
  (n) => `COPY plain${n % 9} plain${(n + 5) % 9} REPLACE`,
  () => 'SCAN 0 COUNT 100',
  () => 'DBSIZE',
  (n) => `PFADD visitors ${n}`,
  () => 'PUBLISH channel hello',
];
const everyMs = 40;
/** Maximum acceptable latency, in simulated time. */
const maxLatencyMs = 250;

class Clients {
  readonly problems: string[] = [];
  answered = 0;
  readonly #ring: SimRing;
  #sent = 0;
  #isStopped = false;

  constructor(ring: SimRing) {
    this.#ring = ring;
    ring.time.timers().every(everyMs, () => {
      for (const node of this.#isStopped ? [] : ring.present)
        if (ring.at(node).isUp) this.#send(node);
    });
  }

  /** Stops sending and waits for the outstanding replies. */
  async end(): Promise<void> {
    this.#isStopped = true;
    await this.#ring.time.advance(10 * maxLatencyMs);
    if (this.answered < this.#sent)
      this.problems.push(`${this.#sent - this.answered} requests have no reply`);
  }

  #send(node: number): void {
    const { time } = this.#ring;
    const at = this.#sent;
    this.#sent += 1;
    const request = requests[at % requests.length]?.(Math.floor(at / 7)) ?? '';
    const session = this.#ring.session(node);
    const fromMs = time.nowMs;
    const [verb, key = ''] = request.split('|');
    const lines =
      verb === 'EVAL'
        ? [['EVAL', script, '1', key]]
        : request.split('|').map((one) => one.split(' '));
    for (const [index, words] of lines.entries()) {
      const result = this.#ring.begin(node, session, ...words);
      if (index < lines.length - 1) {
        result.then(undefined, () => undefined);
        continue;
      }
      const record = (reply: unknown): void => {
        this.answered += 1;
        const tookMs = time.nowMs - fromMs;
        const isError = /^-[A-Z]/.test(String(reply)) || reply instanceof Error;
        if (!isError && tookMs <= maxLatencyMs) return;
        this.problems.push(`n${node + 1} ${request}: ${reply} after ${tookMs.toFixed(0)} ms`);
      };
      result.then(record, record);
    }
  }
}

const plans: Readonly<Record<string, (ring: SimRing) => Promise<void>>> = {
  'during a rolling restart': async (ring) => {
    for (const node of ring.present) {
      await ring.time.run(ring.stop(node));
      await ring.time.run(ring.start(node));
      await ring.time.advance(400);
    }
  },
  'while one node joins and another leaves and stops': async (ring) => {
    await ring.time.run(ring.join(4, [0]));
    await ring.time.advance(1500);
    expect(await ring.run(0, 'DYN.RING', 'LEAVE', 'n3')).to.equal('+OK');
    await ring.time.run(ring.stop(2));
    await ring.time.advance(1000);
  },
};

describe('clients of a ring', () => {
  for (const [scenario, run] of Object.entries(plans)) {
    it(`see no errors or slow replies ${scenario}`, async () => {
      const ring = await new SimRing(51, { nodes: 4, machines: 5 }).bootstrap();
      await ring.run(0, 'XGROUP', 'CREATE', 'stream', 'workers', '0', 'MKSTREAM');
      await ring.time.advance(2000);
      const clients = new Clients(ring);
      await run(ring);
      await clients.end();
      expect(clients.problems).to.deep.equal([]);
      expect(clients.answered).to.be.above(4 * requests.length);
    });
  }
});
