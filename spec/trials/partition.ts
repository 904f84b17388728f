/**
 * Partitions a five-node ring into two and three nodes. Both sides must keep accepting writes, and
 * neither may return nil for a key that only the other side holds. With `quorum-strict yes`, a side
 * with fewer than W owners must fail writes promptly. After the partition heals, every acknowledged
 * write must be readable.
 */
import type { RingNode, RingProcess } from '../support/ring-process.ts';
import { contentOf, errorWord } from '../support/steady-load.ts';
import type { Lab } from './lab.ts';
import { pick, type Report, sleep, type Trial, times } from './trial.ts';

const nodesCount = 5;
const few = [0, 1];
const many = [2, 3, 4];
const keysCount = 500;
const together = 16;
const strictAnswerMs = 1000;
/** Time allowed for nodes to detect that their peers are unreachable. */
const noticeMs = 1500;

interface Side {
  readonly name: string;
  readonly members: readonly number[];
}
const sides: readonly Side[] = [
  { name: 'two', members: few },
  { name: 'three', members: many },
];

export const partition: Trial = {
  name: 'partition',
  summary: 'a 2/3 network partition and recovery, with sloppy and strict quorums',
  equipment: ['links'],

  async run(report: Report, lab: Lab) {
    for (const [isStrict, check] of Object.entries({ no: sloppy, yes: strict })) {
      report.note(`quorum-strict ${isStrict}`);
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

  async of(work: Promise<unknown>): Promise<string> {
    const beganMs = performance.now();
    const word = await work.then(
      () => 'ok',
      (error: unknown) => errorWord(error),
    );
    this.slowestMs = Math.max(this.slowestMs, performance.now() - beganMs);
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

async function sloppy(report: Report, { ring, links }: Lab): Promise<void> {
  const acknowledged = await writeThrough(ring, [0, 1, 2, 3, 4], 'before', new Outcomes());
  report.check(acknowledged.length === keysCount, 'the healthy ring accepts every write');
  links.between(few, many, { isCut: true });
  for (const { name, members } of sides) {
    const first = new Outcomes();
    acknowledged.push(...(await writeThrough(ring, members, `first-${name}`, first)));
    report.note(`${name}-node side, SETs immediately after the partition: ${first}`);
  }
  await sleep(noticeMs);
  for (const side of sides) {
    const later = new Outcomes();
    const written = await writeThrough(ring, side.members, `during-${side.name}`, later);
    report.none(`the ${side.name}-node side accepts every write`, later.except('ok'));
    report.note(`SETs: ${later}`);
    await checkReads(report, ring, side, acknowledged.slice(0, keysCount));
    await checkReads(report, ring, side, written);
    acknowledged.push(...written);
    await times(keysCount / 10, together, async (index) => {
      const { client } = ring.node(pick(side.members));
      await client.call('DYN.PUT', `sibling:${index}`, '', side.name);
    });
  }
  links.between(few, many);
  await healed(report, ring, acknowledged);
  await checkSiblings(report, ring);
}

async function strict(report: Report, { ring, links }: Lab): Promise<void> {
  const acknowledged = await writeThrough(ring, [0, 1, 2, 3, 4], 'before', new Outcomes());
  links.between(few, many, { isCut: true });
  for (const { name, members } of sides) {
    for (const moment of ['at once', 'later'] as const) {
      const within = new Outcomes();
      const without = new Outcomes();
      await times(keysCount, together, async (index) => {
        const key = `strict-${name}-${moment}:${index}`;
        const node = ring.node(pick(members));
        const owners = await ownersOf(node, key);
        const reachable = owners.filter((owner) => members.includes(owner)).length;
        const outcomes = reachable >= 2 ? within : without;
        const word = await outcomes.of(node.client.set(key, contentOf(key)));
        if (word === 'ok') acknowledged.push(key);
      });
      const title = `${name}-node side, ${moment}`;
      report.note(`${title}: with two owners ${within}; with fewer ${without}`);
      const refused = without.except('UNAVAILABLE', 'UNCERTAIN');
      report.none(`${title}: writes without W owners fail with UNAVAILABLE or UNCERTAIN`, refused);
      report.check(
        without.slowestMs < strictAnswerMs,
        `${title}: writes fail within ${strictAnswerMs} ms`,
        without.slowestMs.toFixed(0),
      );
      if (moment === 'later')
        report.none(`${title}: writes with W owners succeed`, within.except('ok'));
      else await sleep(noticeMs);
    }
  }
  links.between(few, many);
  await healed(report, ring, acknowledged);
}

/** Writes keys through the given nodes and returns the keys that were acknowledged. */
async function writeThrough(
  ring: RingProcess,
  members: readonly number[],
  prefix: string,
  outcomes: Outcomes,
): Promise<string[]> {
  const acknowledged: string[] = [];
  await times(keysCount, together, async (index) => {
    const key = `${prefix}:${index}`;
    const { client } = ring.node(pick(members));
    if ((await outcomes.of(client.set(key, contentOf(key)))) === 'ok') acknowledged.push(key);
  });
  return acknowledged;
}

/** Checks that each read returns the written value or UNAVAILABLE, never nil or another value. */
async function checkReads(
  report: Report,
  ring: RingProcess,
  { name, members }: Side,
  keys: readonly string[],
): Promise<void> {
  const wrong: string[] = [];
  const answered = new Map<string, number>();
  await times(keys.length, together, async (index) => {
    const key = keys[index] ?? '';
    const node = ring.node(pick(members));
    const owners = (await ownersOf(node, key)).filter((owner) => members.includes(owner)).length;
    const found = await node.client.get(key).catch(errorWord);
    const kind = found === contentOf(key) ? 'value' : String(found);
    if (kind !== 'value' && kind !== 'UNAVAILABLE') wrong.push(`GET ${key}: ${found}`);
    const row = `${owners} owners reachable: ${kind}`;
    answered.set(row, (answered.get(row) ?? 0) + 1);
  });
  const prefix = keys[0]?.split(':')[0] ?? '';
  report.note(`${prefix} read by ${name}: ${[...answered].map((a) => a.join(' x ')).join(', ')}`);
  report.none(`the ${name}-node side returns ${prefix} keys or UNAVAILABLE, never nil`, wrong);
}

async function healed(report: Report, ring: RingProcess, keys: readonly string[]): Promise<void> {
  const beganMs = performance.now();
  await ring.allUp();
  await ring.hintsDelivered();
  const ms = performance.now() - beganMs;
  report.check(
    true,
    'all hints are delivered after the partition heals',
    `after ${ms.toFixed(0)} ms`,
  );
  for (const { name, client } of ring.nodes) {
    const found = await client.mget([...keys]);
    const lost = keys.filter((key, at) => found[at] !== contentOf(key));
    report.none(`${name} reads all ${keys.length} acknowledged writes`, lost);
  }
}

async function checkSiblings(report: Report, ring: RingProcess): Promise<void> {
  const odd: string[] = [];
  for (let index = 0; index < keysCount / 10; index += 1) {
    const reply = await pick(ring.nodes).client.call('DYN.GET', `sibling:${index}`);
    const [, values] = reply as [string, string[]];
    if ([...values].sort().join() !== 'three,two') odd.push(`sibling:${index} is ${values}`);
  }
  report.none('concurrent DYN.PUTs on both sides become siblings', odd);
}

/** Returns the node indexes of the key's owners in preference order. */
async function ownersOf(node: RingNode, key: string): Promise<number[]> {
  return (await node.ownersOf(key)).map((name) => Number(name.slice(1)) - 1);
}
