/**
 * Runs random Lua programs on our engine and on redis-server, and compares the replies:
 *
 *   npm run fuzz:lua -- [--runs 20000] [--seed 1]
 *
 * Each program is generated deterministically from `seed + n`. The first mismatch is printed in
 * full.
 */

import { parseOptions } from '../../support/script-options.ts';
import { localScriptReply, normalizeScriptReply, RedisEngine } from './engines.ts';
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
  const theirs = normalizeScriptReply(await redis.run(script));
  const ours = normalizeScriptReply(localScriptReply(script));
  if (ours === theirs) continue;
  different.push(seed);
  if (different.length === 1)
    console.log(`seed ${seed}\n${script}\n\nhere:\n${ours}\n\nredis-server:\n${theirs}`);
}
await redis.remove();
console.log(
  `${end - first} programs, ${different.length} with different replies ` + `${different.join(' ')}`,
);
process.exitCode = different.length === 0 ? 0 : 1;
