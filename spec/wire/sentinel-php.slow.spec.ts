/** Runs Predis and phpredis, which believe the first Sentinel that they reach, against a ring. */

import { join } from 'node:path';
import { expect } from 'chai';
import { reservePorts } from '../support/ports.ts';
import { RawClient } from '../support/raw-client.ts';
import { RingProcess, until } from '../support/ring-process.ts';
import { root } from '../support/root.ts';
import { describeIfInstalled, run } from '../support/server-process.ts';

const expected = 'by Predis from a slave\nby phpredis from a master\n';

describeIfInstalled('php-redis', 'PHP clients of Sentinel', () => {
  let ring: RingProcess;
  let firstPort: number;

  before(async () => {
    firstPort = await reservePorts(3);
    ring = await RingProcess.start({
      nodes: 3,
      directives: ['--user', 'app', 'on', '>secret', '~*', '+@all', '--peer-secret', 'one'],
      nodeDirectives: (index) => ['--sentinel-port', `${firstPort + index}`],
    });
    await ring.waitUntilStable();
  });
  after(() => ring.remove());

  async function runClients(key: string): Promise<string> {
    const script = join(root, 'spec/wire/sentinel-client.php');
    const ports = [0, 1, 2].map((index) => `${firstPort + index}`);
    const quiet = ['-d', 'error_reporting=E_ALL&~E_DEPRECATED'];
    const { stdout, stderr } = await run('php', [...quiet, script, key, 'app', 'secret', ...ports]);
    return stdout + stderr;
  }

  const accepts = (port: number): Promise<boolean> =>
    RawClient.connect(port).then(
      (client) => client.close().then(() => true),
      () => false,
    );

  it('write to the master and read from a replica, with a user name', async () => {
    expect(await runClients('healthy')).to.equal(expected);
  });

  it('skip a first Sentinel that is cut off, which accepts clients again once it is back', async () => {
    const node = ring.node(0);
    await node.kill('SIGTERM');
    node.spawn(['--sentinel-port', `${firstPort}`, '--peer-secret', 'another']);
    await node.child.waitForOutput(/ready to accept connections/);
    expect(await accepts(firstPort)).to.equal(false);
    expect(await runClients('cut off')).to.equal(expected);
    await node.client.call('CONFIG', 'SET', 'peer-secret', 'one');
    await until('the Sentinel port is open', () => accepts(firstPort));
  });
});
