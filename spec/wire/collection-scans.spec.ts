/** Whether HSCAN and its relatives page a collection, compared with redis-server. */

import { compareWithRedis } from '../support/compare-with-redis.ts';

const fill = (count: number, command: string): string =>
  `EVAL "for i = 1, ${count} do redis.call(${command}) end" 1 k`;
const isOnePage = (command: string): string =>
  `EVAL "return redis.call('${command}', KEYS[1], 0, 'COUNT', 2)[1] == '0'" 1 k`;
const long = 'x'.repeat(65);

compareWithRedis('collection scans', {
  scenarios: {
    'HSCAN pages a hash with a long value': `
      ${fill(100, "'HSET', KEYS[1], i, 1")}
      ${isOnePage('HSCAN')}
      HSET k field ${long}
      ${isOnePage('HSCAN')}`,
    'ZSCAN pages a sorted set with a long member': `
      ${fill(100, "'ZADD', KEYS[1], 1, i")}
      ${isOnePage('ZSCAN')}
      ZADD k 1 ${long}
      ${isOnePage('ZSCAN')}`,
    'HSCAN follows hash-max-listpack-entries': `
      CONFIG SET hash-max-listpack-entries 50
      ${fill(100, "'HSET', KEYS[1], i, 1")}
      ${isOnePage('HSCAN')}
      CONFIG SET hash-max-listpack-entries 512`,
    'SSCAN follows set-max-intset-entries': `
      ${fill(200, "'SADD', KEYS[1], i")}
      ${isOnePage('SSCAN')}
      DEL k
      CONFIG SET set-max-intset-entries 50
      ${fill(200, "'SADD', KEYS[1], i")}
      ${isOnePage('SSCAN')}
      CONFIG SET set-max-intset-entries 512`,
  },
});
