/**
 * Random programs here and on redis-server:
 *
 *   npm run fuzz:lua -- [--runs 20000] [--seed 1]
 *
 * Program `seed + n` is the same whenever it is asked for. The first that differs is shown whole.
 */

import { parseOptions } from '../../support/script-options.ts';
import { answerHere, comparable, RedisEngine } from './engines.ts';
import { randomScript } from './random-script.ts';

const { values } = parseOptions(import.meta.url, {
  runs: { type: 'string', default: '20000' },
  seed: { type: 'string', default: '1' },
});
const first = Number(values.seed);
const end = first + Number(values.runs);
const redis = await RedisEngine.start();
const different: number[] = [];
for (let seed = first; seed < end; seed += 1) {
  const script = randomScript(seed);
  const theirs = comparable(await redis.run(script));
  const ours = comparable(answerHere(script));
  if (ours === theirs) continue;
  different.push(seed);
  if (different.length === 1)
    console.log(`seed ${seed}\n${script}\n\nhere:\n${ours}\n\nredis-server:\n${theirs}`);
}
await redis.remove();
console.log(
  `${end - first} programs, ${different.length} with another answer ${different.join(' ')}`,
);
process.exitCode = different.length === 0 ? 0 : 1;
