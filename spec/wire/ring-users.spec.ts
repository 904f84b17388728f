import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { Redis } from 'ioredis';
import { useRing } from '../support/ring-process.ts';
import { createTempDirectory } from '../support/server-process.ts';

describe('acl-ring-wide on a ring of processes', () => {
  let file: string;
  before(() => {
    file = join(createTempDirectory(), 'users.acl');
    writeFileSync(file, 'user app on >old ~* +@all\nuser gone on >old\n');
  });
  const ring = useRing({
    nodes: 3,
    nodeDirectives: () => ['--acl-ring-wide', 'yes', '--aclfile', file],
  });
  const acl = (node: number, ...words: readonly string[]) =>
    ring()
      .node(node)
      .client.call('ACL', ...words)
      .catch(String);

  /** Counts the nodes that accept the credentials. */
  async function accepting(user: string, password: string): Promise<number> {
    let count = 0;
    for (const { host, port } of ring().nodes) {
      const client = new Redis({ host, port, protocol: 2, enableReadyCheck: false });
      if ((await client.auth(user, password).catch(String)) === 'OK') count += 1;
      client.disconnect();
    }
    return count;
  }

  it('applies each change of a transaction once, and no part of an invalid change', async () => {
    const transaction = ring()
      .node(0)
      .client.multi()
      .set('k', 1)
      .call('ACL', 'SETUSER', 'zoë', 'on', '>a é', '(+get ~k)');
    expect(await transaction.incr('k').call('ACL', 'DELUSER', 'nobody').exec()).to.deep.equal(
      ['OK', 'OK', 2, 0].map((reply) => [null, reply]),
    );
    expect(await acl(1, 'SETUSER', 'zoë', 'off', '+nonsense')).to.include('Unknown command');
    expect(await accepting('zoë', 'a é')).to.equal(3);
    expect(String(await acl(2, 'LIST')).match(/\+get/g)).to.have.length(1);
  });

  it('disconnects a deleted user on every node, after replying to the caller', async () => {
    await acl(0, 'SETUSER', 'temp', 'on', '>x', '+@all');
    const [caller, other] = [ring().node(1).connect(), ring().node(2).connect()];
    try {
      await Promise.all([caller.auth('temp', 'x'), other.auth('temp', 'x')]);
      const closed = Promise.all([once(caller, 'close'), once(other, 'close')]);
      expect(await caller.call('ACL', 'DELUSER', 'temp', 'temp')).to.equal(1);
      await closed;
    } finally {
      caller.disconnect();
      other.disconnect();
    }
  });

  it('overrides the ACL file after FLUSHALL and a full restart, also on a node that was down', async () => {
    await ring().node(2).kill();
    expect(await acl(0, 'SETUSER', 'app', '<old', '>new')).to.equal('OK');
    expect(await acl(1, 'DELUSER', 'gone')).to.equal(1);
    await ring().node(0).client.flushall();
    await ring().killAll();
    await ring().restartAllWithoutSeeds();
    expect(await accepting('app', 'new')).to.equal(3);
    expect(await accepting('app', 'old')).to.equal(0);
    expect(await accepting('gone', 'old')).to.equal(0);
  });

  it('applies ACL LOAD and requirepass to every node', async () => {
    writeFileSync(file, 'user loaded on >x (+get ~k)\n');
    expect(await acl(0, 'LOAD')).to.equal('OK');
    expect(await acl(2, 'USERS')).to.deep.equal(['default', 'loaded']);
    await ring().node(1).client.config('SET', 'requirepass', 'word');
    expect(await accepting('default', 'word')).to.equal(3);
    expect(await accepting('default', 'wrong')).to.equal(0);
  });
});
