/**
 * Tests that nodes with identical configuration and a single DNS seed name form exactly one ring.
 */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { peerPortOffset, reservePorts } from '../support/ports.ts';
import { type Child, createTempDirectory, spawnRedynamo } from '../support/server-process.ts';

const hosts = ['127.0.0.1', '127.0.0.2', '127.0.0.3'];

/**
 * Returns a preload script that mocks DNS for nodes.test. The first lookup returns only `host`;
 * later lookups return all addresses, with `host` first.
 */
function mockResolver(host: string): string {
  const ordered = [host, ...hosts.filter((other) => other !== host)];
  return `
    const dns = require('node:dns');
    const { lookup } = dns;
    const records = ${JSON.stringify(ordered.map((address) => ({ address, family: 4 })))};
    let lookups = 0;
    dns.lookup = (name, ...rest) => {
      if (name !== 'nodes.test') return lookup(name, ...rest);
      process.nextTick(rest.at(-1), null, lookups++ === 0 ? records.slice(0, 1) : records);
    };`;
}

describe('a seed name with three addresses', () => {
  let nodes: readonly Child[] = [];

  afterEach(() => Promise.all(nodes.map((node) => node.kill('SIGKILL'))));

  for (const directive of ['--bootstrap yes', '--bootstrap-expect 3']) {
    it(`yields one ring with ${directive}`, async () => {
      const port = await reservePorts(1);
      nodes = hosts.map((host) => {
        const dir = createTempDirectory();
        const resolver = join(dir, 'resolver.cjs');
        writeFileSync(resolver, mockResolver(host));
        const line = `--bind ${host} --port ${port} --seeds nodes.test:${port + peerPortOffset}`;
        const args = [...`${line} ${directive}`.split(' '), '--dir', dir];
        return spawnRedynamo(args, ['env', `NODE_OPTIONS=--require "${resolver}"`]);
      });
      await Promise.all(nodes.map((node) => node.waitForOutput(/ready to accept connections/)));
      const bootstrapLines = nodes.flatMap(
        ({ stdout }) => stdout.match(/.*founded a ring.*/g) ?? [],
      );
      expect(bootstrapLines).to.have.length(1);
      expect(bootstrapLines[0]).to.include('"members":3');
    });
  }
});
