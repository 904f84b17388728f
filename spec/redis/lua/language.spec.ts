/**
 * Checks Lua compatibility with Redis, including error texts. Each paragraph of the files in
 * `scripts` is a script, for which both engines must return the same bytes.
 */
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import type { Protocol } from '../../../lib/redis/resp/resp-writer.ts';
import { describeIfInstalled } from '../../support/server-process.ts';
import { localScriptReply, normalizeScriptReply, RedisEngine } from './engines.ts';

const folder = join(import.meta.dirname, 'scripts');
const files = readdirSync(folder).sort();

for (const protocol of [2, 3] satisfies Protocol[]) {
  describeIfInstalled('redis-server', `Lua compared with redis-server over RESP${protocol}`, () => {
    let redis: RedisEngine;
    before(async () => {
      redis = await RedisEngine.start(protocol);
    });
    after(() => redis?.remove());

    for (const file of files) {
      it(`matches redis-server for every script in ${file}`, async () => {
        const scripts = readFileSync(join(folder, file), 'latin1')
          .trim()
          .split(/\n{2,}/);
        const mismatches: object[] = [];
        for (const script of scripts) {
          const theirs = normalizeScriptReply(await redis.run(script));
          const ours = normalizeScriptReply(localScriptReply(script, protocol));
          if (ours !== theirs) mismatches.push({ script, ours, theirs });
        }
        expect(mismatches).to.deep.equal([]);
      });
    }
  });
}
