import { expect } from 'chai';
import { describeIfInstalled } from '../../support/server-process.ts';
import { localScriptReply, normalizeScriptReply, RedisEngine } from './engines.ts';
import { randomScript } from './random-script.ts';

/** Use `npm run fuzz:lua` for longer runs. */
const runs = 1000;

describeIfInstalled('redis-server', 'random Lua programs', () => {
  let redis: RedisEngine;
  before(async () => {
    redis = await RedisEngine.start();
  });
  after(() => redis?.remove());

  it('returns the same reply as redis-server for every generated program', async () => {
    for (let seed = 1; seed <= runs; seed += 1) {
      const script = randomScript(seed);
      const theirs = normalizeScriptReply(await redis.run(script));
      expect(normalizeScriptReply(localScriptReply(script)), `seed ${seed}:\n${script}`).to.equal(
        theirs,
      );
    }
  });
});
