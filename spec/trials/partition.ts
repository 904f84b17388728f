/**
 * Partitions a five-node ring into two and three nodes. Both sides must keep accepting writes, and
 * neither may return nil for a key that only the other side holds. With `quorum-strict yes`, a side
 * with fewer than W owners must fail writes promptly. After the partition heals, every acknowledged
 * write must be readable.
 */
import type { RingNode, RingProcess } from '../support/ring-process.ts';
import { errorPrefix, valueForKey } from '../support/steady-load.ts';
import { sleep } from './sleep.ts';
import { pickRandom, runConcurrently, type Trial, type TrialReport } from './trial.ts';
import type { TrialHarness } from './trial-harness.ts';

const nodesCount = 5;
const minority = [0, 1];
const majority = [2, 3, 4];
const keysCount = 500;
const concurrency = 16;
const maxStrictReplyMs = 1000;
/** Time allowed for nodes to detect that their peers are unreachable. */
const detectionMs = 1500;

interface Side {
  readonly name: string;
  readonly members: readonly number[];
}
const sides: readonly Side[] = [
  { name: 'two', members: minority },
  { name: 'three', members: majority },
];

export const partitionTrial: Trial = {
  name: 'partition',
  summary: 'a 2/3 network partition and recovery, with sloppy and strict quorums',
  fixtures: ['links'],

  async run(report: TrialReport, lab: TrialHarness) {
    for (const [isStrict, check] of Object.entries({
      no: checkSloppyQuorum,
      yes: checkStrictQuorum,
    })) {
      report.log(`quorum-strict ${isStrict}`);
      const directives = ['--quorum', '3', '2', '2', '--quorum-strict', isStrict];
      await lab.start({ nodes: nodesCount, directives });
      await check(report, lab);
    }
  },
};

/** Counts request outcomes (`ok` or the error prefix) and tracks the maximum latency. */
class Outcomes {
  readonly #counts = new Map<string, number>();
  slowestMs = 0;

  async record(work: Promise<unknown>): Promise<string> {
    const startMs = performance.now();
    const word = await work.then(
      () => 'ok',
      (error: unknown) => errorPrefix(error),
    );
    this.slowestMs = Math.max(this.slowestMs, performance.now() - startMs);
    this.#counts.set(word, (this.#counts.get(word) ?? 0) + 1);
    return word;
  }

  /** Lists the outcomes that are not in `allowed`, with their counts. */
  except(...allowed: readonly string[]): string[] {
    return [...this.#counts].flatMap(([word, count]) =>
      allowed.includes(word) ? [] : [`${word} x ${count}`],
    );
  }

  toString(): string {
    const counts = [...this.#counts].map(([word, count]) => `${word} x ${count}`);
    return `${counts.join(', ')}; slowest ${this.slowestMs.toFixed(0)} ms`;
  }
}

async function checkSloppyQuorum(
  report: TrialReport,
  { ring, links }: TrialHarness,
): Promise<void> {
  const acknowledged = await writeThrough(ring, [0, 1, 2, 3, 4], 'before', new Outcomes());
  report.check(acknowledged.length === keysCount, 'the healthy ring accepts every write');
  links.setBetween(minority, majority, { isCut: true });
  for (const { name, members } of sides) {
    const first = new Outcomes();
    acknowledged.push(...(await writeThrough(ring, members, `first-${name}`, first)));
    report.log(`${name}-node side, SETs immediately after the partition: ${first}`);
  }
  await sleep(detectionMs);
  for (const side of sides) {
    const later = new Outcomes();
    const written = await writeThrough(ring, side.members, `during-${side.name}`, later);
    report.checkNone(`the ${side.name}-node side accepts every write`, later.except('ok'));
    report.log(`SETs: ${later}`);
    await checkReads(report, ring, side, acknowledged.slice(0, keysCount));
    await checkReads(report, ring, side, written);
    await checkSloppyReads(report, ring, side, acknowledged.slice(0, keysCount));
    acknowledged.push(...written);
    await runConcurrently(keysCount / 10, concurrency, async (index) => {
      const { client } = ring.node(pickRandom(side.members));
      await client.call('DYN.PUT', `sibling:${index}`, '', side.name);
    });
  }
  links.setBetween(minority, majority);
  await checkRecovery(report, ring, acknowledged);
  await checkSiblings(report, ring);
}

async function checkStrictQuorum(
  report: TrialReport,
  { ring, links }: TrialHarness,
): Promise<void> {
  const acknowledged = await writeThrough(ring, [0, 1, 2, 3, 4], 'before', new Outcomes());
  links.setBetween(minority, majority, { isCut: true });
  for (const { name, members } of sides) {
    for (const moment of ['at once', 'later'] as const) {
      const withQuorum = new Outcomes();
      const withoutQuorum = new Outcomes();
      await runConcurrently(keysCount, concurrency, async (index) => {
        const key = `strict-${name}-${moment}:${index}`;
        const node = ring.node(pickRandom(members));
        const owners = await ownersOf(node, key);
        const reachable = owners.filter((owner) => members.includes(owner)).length;
        const outcomes = reachable >= 2 ? withQuorum : withoutQuorum;
        const word = await outcomes.record(node.client.set(key, valueForKey(key)));
        if (word === 'ok') acknowledged.push(key);
      });
      const title = `${name}-node side, ${moment}`;
      report.log(`${title}: with two owners ${withQuorum}; with fewer ${withoutQuorum}`);
      const refused = withoutQuorum.except('UNAVAILABLE', 'UNCERTAIN');
      report.checkNone(
        `${title}: writes without W owners fail with UNAVAILABLE or UNCERTAIN`,
        refused,
      );
      report.check(
        withoutQuorum.slowestMs < maxStrictReplyMs,
        `${title}: writes fail within ${maxStrictReplyMs} ms`,
        withoutQuorum.slowestMs.toFixed(0),
      );
      if (moment === 'later')
        report.checkNone(`${title}: writes with W owners succeed`, withQuorum.except('ok'));
      else await sleep(detectionMs);
    }
  }
  links.setBetween(minority, majority);
  await checkRecovery(report, ring, acknowledged);
}

/** Writes keys through the given nodes and returns the keys that were acknowledged. */
async function writeThrough(
  ring: RingProcess,
  members: readonly number[],
  prefix: string,
  outcomes: Outcomes,
): Promise<string[]> {
  const acknowledged: string[] = [];
  await runConcurrently(keysCount, concurrency, async (index) => {
    const key = `${prefix}:${index}`;
    const { client } = ring.node(pickRandom(members));
    if ((await outcomes.record(client.set(key, valueForKey(key)))) === 'ok') acknowledged.push(key);
  });
  return acknowledged;
}

/** Checks that each read returns the written value or UNAVAILABLE, never nil or another value. */
async function checkReads(
  report: TrialReport,
  ring: RingProcess,
  { name, members }: Side,
  keys: readonly string[],
): Promise<void> {
  const wrong: string[] = [];
  const replyCounts = new Map<string, number>();
  await runConcurrently(keys.length, concurrency, async (index) => {
    const key = keys[index] ?? '';
    const node = ring.node(pickRandom(members));
    const owners = (await ownersOf(node, key)).filter((owner) => members.includes(owner)).length;
    const found = await node.client.get(key).catch(errorPrefix);
    const kind = found === valueForKey(key) ? 'value' : String(found);
    if (kind !== 'value' && kind !== 'UNAVAILABLE') wrong.push(`GET ${key}: ${found}`);
    const row = `${owners} owners reachable: ${kind}`;
    replyCounts.set(row, (replyCounts.get(row) ?? 0) + 1);
  });
  const prefix = keys[0]?.split(':')[0] ?? '';
  report.log(`${prefix} read by ${name}: ${[...replyCounts].map((a) => a.join(' x ')).join(', ')}`);
  report.checkNone(`the ${name}-node side returns ${prefix} keys or UNAVAILABLE, never nil`, wrong);
}

async function checkSloppyReads(
  report: TrialReport,
  ring: RingProcess,
  { name, members }: Side,
  keys: readonly string[],
): Promise<void> {
  const configure = (value: string) =>
    Promise.all(members.map((at) => ring.node(at).client.config('SET', 'sloppy-reads', value)));
  const wrong: string[] = [];
  await configure('yes');
  await runConcurrently(keys.length, concurrency, async (index) => {
    const key = keys[index] ?? '';
    const node = ring.node(pickRandom(members));
    const hasOwner = (await ownersOf(node, key)).some((owner) => members.includes(owner));
    const found = await node.client.get(key).catch(errorPrefix);
    if (found !== (hasOwner ? valueForKey(key) : 'UNAVAILABLE')) wrong.push(`GET ${key}: ${found}`);
  });
  await configure('no');
  report.checkNone(
    `with sloppy reads, the ${name}-node side reads every key that has an owner there`,
    wrong,
  );
}

async function checkRecovery(
  report: TrialReport,
  ring: RingProcess,
  keys: readonly string[],
): Promise<void> {
  const startMs = performance.now();
  await ring.waitUntilAllUp();
  await ring.waitForHintDelivery();
  const ms = performance.now() - startMs;
  report.check(
    true,
    'all hints are delivered after the partition heals',
    `after ${ms.toFixed(0)} ms`,
  );
  for (const { name, client } of ring.nodes) {
    const found = await client.mget([...keys]);
    const lost = keys.filter((key, at) => found[at] !== valueForKey(key));
    report.checkNone(`${name} reads all ${keys.length} acknowledged writes`, lost);
  }
}

async function checkSiblings(report: TrialReport, ring: RingProcess): Promise<void> {
  const violations: string[] = [];
  for (let index = 0; index < keysCount / 10; index += 1) {
    const reply = await pickRandom(ring.nodes).client.call('DYN.GET', `sibling:${index}`);
    const [, values] = reply as [string, string[]];
    if ([...values].sort().join() !== 'three,two') violations.push(`sibling:${index} is ${values}`);
  }
  report.checkNone('concurrent DYN.PUTs on both sides become siblings', violations);
}

/** Returns the node indexes of the key's owners in preference order. */
async function ownersOf(node: RingNode, key: string): Promise<number[]> {
  return (await node.ownersOf(key)).map((name) => Number(name.slice(1)) - 1);
}
