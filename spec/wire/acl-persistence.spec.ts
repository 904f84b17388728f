/** Tests loading and saving ACL users in the configuration file and the ACL file. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { RawClient } from '../support/raw-client.ts';
import { createTempDirectory, runRedynamo, ServerProcess } from '../support/server-process.ts';

const hashOfSecret = '#2bb80d537b1da3e38bd30361aa855686bde0eacd7162fef6a25fe97bf527a25b';
const app = `user app on ${hashOfSecret} ~app:* resetchannels +@all -@dangerous`;
const open = 'user default on nopass ~* &* +@all';

/** Starts a node with `x.conf` from `directory`, passes a client to `use`, then stops the node. */
async function withNode(
  directory: string,
  use: (client: RawClient) => Promise<void>,
): Promise<void> {
  const server = await ServerProcess.start(join(directory, 'x.conf'));
  const client = await RawClient.connect(server.port);
  await use(client);
  await client.close();
  await server.stop();
}

function createFiles(files: { readonly [name: string]: string }): string {
  const directory = createTempDirectory();
  for (const [name, text] of Object.entries(files)) writeFileSync(join(directory, name), text);
  return directory;
}

describe('ACL users', () => {
  it('are loaded from the configuration and saved by CONFIG REWRITE with hashed passwords', async () => {
    const directory = createFiles({ 'x.conf': 'user app on >secret ~app:* +@all -@dangerous\n' });
    await withNode(directory, async (client) => {
      expect(await client.command('ACL', 'LIST')).to.deep.equal([app, open]);
      expect(await client.command('AUTH', 'app', 'secret')).to.equal('OK');
      expect(await client.command('ACL', 'WHOAMI')).to.equal('app');
      await client.command('RESET');
      await client.command('ACL', 'SETUSER', 'other', 'on', '>a b', '(+get', '~"\\é)');
      expect(await client.command('CONFIG', 'REWRITE')).to.equal('OK');
    });
    expect(readFileSync(join(directory, 'x.conf'), 'latin1').split('\n')[0]).to.equal(app);
    await withNode(directory, async (client) => {
      expect(await client.command('AUTH', 'app', 'secret')).to.equal('OK');
      expect(await client.command('AUTH', 'other', 'a b')).to.equal('OK');
      await client.command('RESET');
      expect(await client.command('ACL', 'DRYRUN', 'other', 'GET', '"é')).to.equal('OK');
      await client.command('ACL', 'SETUSER', 'zoé', 'on', 'nopass', '+client');
      await client.command('AUTH', 'zoé', '');
      expect(String(await client.command('CLIENT', 'INFO'))).to.include(' user=zoé ');
      await client.command('RESET');
      await client.command('ACL', 'DELUSER', 'other', 'app', 'zoé');
      expect(await client.command('CONFIG', 'REWRITE')).to.equal('OK');
    });
    expect(readFileSync(join(directory, 'x.conf'), 'latin1')).to.not.include('user');
  });

  it('saved by CONFIG REWRITE override their definitions in an included file', async () => {
    const directory = createFiles({ 'x.conf': '', 'more.conf': 'user app on >old +@all\n' });
    writeFileSync(join(directory, 'x.conf'), `include ${join(directory, 'more.conf')}\n`);
    await withNode(directory, async (client) => {
      await client.command('ACL', 'SETUSER', 'app', 'resetpass', '>new');
      expect(await client.command('CONFIG', 'REWRITE')).to.equal('OK');
    });
    await withNode(directory, async (client) => {
      expect(await client.command('AUTH', 'app', 'new')).to.equal('OK');
      expect(String(await client.command('AUTH', 'app', 'old'))).to.include('WRONGPASS');
    });
  });

  it('stay deleted or enabled after CONFIG REWRITE, even if an included file says otherwise', async () => {
    const more = 'user default off\nuser admin on nopass +@all\nuser app on nopass +@all\n';
    const directory = createFiles({ 'x.conf': '', 'more.conf': more });
    writeFileSync(join(directory, 'x.conf'), `include ${join(directory, 'more.conf')}\n`);
    await withNode(directory, async (client) => {
      await client.command('AUTH', 'admin', '');
      await client.command('ACL', 'SETUSER', 'default', 'on', 'nopass', '~*', '&*', '+@all');
      expect(await client.command('ACL', 'DELUSER', 'app')).to.equal(1);
      expect(await client.command('CONFIG', 'REWRITE')).to.equal('OK');
    });
    await withNode(directory, async (client) => {
      expect(await client.command('ACL', 'WHOAMI')).to.equal('default');
      expect(String(await client.command('AUTH', 'app', ''))).to.include('WRONGPASS');
      await client.command('AUTH', 'admin', '');
      expect(await client.command('CONFIG', 'REWRITE')).to.equal('OK');
    });
    expect(readFileSync(join(directory, 'x.conf'), 'latin1')).to.match(/^user app off /m);
  });

  it('omit the default user from CONFIG REWRITE when requirepass fully describes it', async () => {
    const text = `requirepass a\nuser default on ${hashOfSecret} +@all\n`;
    const directory = createFiles({ 'x.conf': text });
    await withNode(directory, async (client) => {
      await client.command('AUTH', 'secret');
      await client.command('ACL', 'SETUSER', 'default', '~*', '&*', '+@all');
      await client.command('CONFIG', 'SET', 'requirepass', 'b');
      expect(await client.command('CONFIG', 'REWRITE')).to.equal('OK');
    });
    expect(readFileSync(join(directory, 'x.conf'), 'latin1')).to.match(/^requirepass b\n(?!user)/);
  });

  it('are read from the aclfile by ACL LOAD and written to it by ACL SAVE', async () => {
    const directory = createFiles({
      'x.conf': '',
      'users.acl': `${app}\n\nuser b on nopass +ping\n`,
    });
    const file = join(directory, 'users.acl');
    writeFileSync(join(directory, 'x.conf'), `aclfile ${file}\n`);
    await withNode(directory, async (client) => {
      const other = await RawClient.connect(client.socket.remotePort ?? 0);
      expect(await other.command('AUTH', 'b', '')).to.equal('OK');
      writeFileSync(file, `${app}\nuser c +nothing`);
      const wrong = String(await client.command('ACL', 'LOAD'));
      expect(wrong).to.include(`${file}:2: Error in applying operation '+nothing': Unknown`);
      expect(await other.command('PING')).to.equal('PONG');
      writeFileSync(file, app);
      expect(await client.command('ACL', 'LOAD')).to.equal('OK');
      await other.readUntilClosed();
      expect(await client.command('ACL', 'LIST')).to.deep.equal([app, open]);
      await client.command('ACL', 'SETUSER', 'd');
      expect(await client.command('ACL', 'SAVE')).to.equal('OK');
    });
    const saved = [app, 'user d off resetchannels -@all', open, ''];
    expect(readFileSync(file, 'latin1').split('\n')).to.deep.equal(saved);
  });

  it('prevent startup if the aclfile is invalid, missing or combined with user directives', async () => {
    const directory = createFiles({ 'users.acl': 'foo' });
    const start = async (...line: readonly string[]): Promise<string> => {
      const { code, stderr } = await runRedynamo(...line, '--port', '0', '--dir', directory);
      expect(code).to.equal(1);
      return stderr;
    };
    const file = join(directory, 'users.acl');
    expect(await start('--aclfile', file)).to.include(`${file}:1 should start with user keyword`);
    expect(await start('--aclfile', `${file}x`)).to.include('no such file');
    expect(await start('--aclfile', file, '--user', 'app on')).to.include('cannot be combined');
  });
});
