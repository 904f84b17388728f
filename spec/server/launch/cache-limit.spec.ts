import { expect } from 'chai';
import { Config } from '../../../lib/server/config/config.ts';
import { capCacheBytes } from '../../../lib/server/launch/system-limits.ts';
import { silentLog } from '../../support/logs.ts';

const megabyte = 1024 * 1024;

describe('the default cache-bytes in a container', () => {
  for (const [memory, expected] of [
    [256, 64],
    [512, 160],
    [1024, 256],
  ] as const) {
    it(`sets the cache to ${expected} MB with ${memory} MB of memory, leaving space for collections`, () => {
      const config = new Config();
      capCacheBytes(config, memory * megabyte, silentLog);
      expect(config.number('cache-bytes')).to.equal(expected * megabyte);
    });
  }
});
