/** ACLs with non-ASCII text, rules written by Redis 8 and Valkey 9, and the DYN.* warning. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { RawClient, type RawReply } from '../support/raw-client.ts';
import { useRing } from '../support/ring-process.ts';
import { createTempDirectory, runRedynamo, ServerProcess } from '../support/server-process.ts';

const normalizeReply = (reply: RawReply): unknown => {
  if (reply instanceof Error) return reply.message.split(' ')[0];
  return Array.isArray(reply) ? reply.map(normalizeReply) : reply;
};

/** Sends each request on one new connection and checks its reply, or the code of its error. */
async function check(port: number, ...steps: readonly [string, unknown][]): Promise<void> {
  const client = await RawClient.connect(port);
  try {
    for (const [request, expected] of steps) {
      expect(normalizeReply(await client.command(...request.split(' '))), request).to.deep.equal(
        expected,
      );
    }
  } finally {
    await client.close();
  }
}

describe('an ACL file', () => {
  let server: ServerProcess;
  let path: string;
  before(async () => {
    path = join(createTempDirectory(), 'users.acl');
    writeFileSync(path, '');
    server = await ServerProcess.start('--aclfile', path);
  });
  after(() => server.remove());

  /** Loads an ACL file, then saves and reloads it so that every test covers the round trip. */
  async function load(content: string | Buffer): Promise<void> {
    writeFileSync(path, content);
    await check(server.port, ['ACL LOAD', 'OK'], ['ACL SAVE', 'OK'], ['ACL LOAD', 'OK']);
  }

  const text = 'user other off\nuser là on (~à:* +get) ~Р +get +echo|É >voilà\n';
  const forms = {
    'UTF-8': text,
    'a byte order mark and CRLF': `\ufeff${text.replaceAll('\n', '\r\n')}`,
    'CR line ends': text.replaceAll('\n', '\r'),
    'UTF-16': Buffer.from(`\ufeff${text}`, 'utf16le'),
    comments: `# users\n\n  # more\n${text}`,
  };
  for (const [name, content] of Object.entries(forms)) {
    it(`keeps every byte of passwords and patterns, with ${name}`, async () => {
      await load(content);
      await check(
        server.port,
        ['AUTH là voilà', 'OK'],
        ['GET à:1', null],
        ['GET Р', null],
        ['GET a', 'NOPERM'],
        ['ECHO É', 'É'],
        ['ECHO é', 'NOPERM'],
      );
      expect(readFileSync(path, 'utf8')).to.include('+echo|É');
    });
  }

  it('keeps rules for newer commands, and still rejects typos', async () => {
    const newer = '-xnack +client|capa -@array +@json -ft.search';
    await load(`user u on nopass sanitize-payload ~* resetchannels alldbs -@all +get ${newer}`);
    expect(readFileSync(path, 'utf8')).to.include(`-@all +get ${newer}\n`);
    await check(
      server.port,
      ['ACL SETUSER u -flushal', 'ERR'],
      ['ACL SETUSER u -client', 'OK'],
      ['ACL SAVE', 'OK'],
      ['AUTH u x', 'OK'],
      ['GET k', null],
      ['CLIENT ID', 'NOPERM'],
    );
    expect(readFileSync(path, 'utf8')).to.include('-client|capa');
  });

  it('grants WAIT only if Redis 7.0 and Redis 8 both would', async () => {
    for (const rules of ['+@all -@blocking', '+@blocking']) {
      await load(`user u on nopass ${rules}`);
      await check(server.port, ['AUTH u x', 'OK'], ['WAIT 0 0', 'NOPERM']);
    }
  });

  it('confines a user to the databases of db=', async () => {
    await load('user u on nopass ~* &* db=1,2 +@all (~* db=3 +select +get)');
    const denied = (...requests: string[]) =>
      requests.map((one): [string, unknown] => [one, 'NOPERM']);
    await check(
      server.port,
      ['AUTH u x', 'OK'],
      ['PING', 'PONG'],
      ...denied('GET k', 'DYN.GET k', 'KEYS *', 'WATCH k', 'FLUSHDB', 'MOVE k 1', 'COPY k l DB 1'),
      ['SELECT 1', 'OK'],
      ['SET k v', 'OK'],
      ['COPY k db DB 2', 1],
      ...denied('SELECT 0', 'MOVE k 3', 'COPY k l DB 2 DB 0', 'FLUSHALL', 'DYN.LOAD'),
      ['SELECT 3', 'OK'],
      ['GET k', null],
      ['SET k v', 'NOPERM'],
    );
  });

  it('follows SELECT inside a transaction, unless it fails', async () => {
    await load('user u on nopass ~* db=1,99 +@all');
    for (const [db, replies] of [
      [1, ['OK', 'OK']],
      [99, ['ERR', 'NOPERM']],
    ]) {
      await check(
        server.port,
        ['AUTH u x', 'OK'],
        ['MULTI', 'OK'],
        [`SELECT ${db}`, 'QUEUED'],
        ['SET t v', 'QUEUED'],
        ['EXEC', replies],
      );
    }
    await check(server.port, ['GET t', null]);
  });

  it('warns once about a DYN command that bypasses a rule', async () => {
    await load('user w1 +@all -del\nuser w2 +@all -del -dyn.del\nuser w3 +dyn.put\nuser w4 +@read');
    await check(server.port, ['ACL SETUSER w5 (+@all -@string)', 'OK']);
    await server.child.waitForOutput(/"user":"w5".*\n/, 10_000);
    const warnings = server.child.stdout
      .match(/^.*"user":"w\d".*$/gm)
      ?.map((line) => JSON.parse(line));
    expect(warnings?.map(({ user, allowed }) => [user, ...allowed])).to.deep.equal([
      ['w1', 'dyn.del'],
      ['w5', 'dyn.get', 'dyn.put'],
    ]);
  });
});

describe('access control in the configuration', () => {
  let server: ServerProcess | undefined;
  afterEach(() => server?.remove());

  it('survives CONFIG REWRITE with unusual names and bytes', async () => {
    const path = join(createTempDirectory(), 'redynamo.conf');
    writeFileSync(
      path,
      'user >a on nopass "(~à)\\n+get)"\nuser "b on >x\u00a0y"\nrename-command echo Écho\n',
    );
    server = await ServerProcess.startWithConf(path);
    await check(server.port, ['ACL SETUSER  on >empty', 'OK'], ['CONFIG REWRITE', 'OK']);
    await server.stop();
    await server.restart();
    await check(
      server.port,
      ['ÉCHO hi', 'hi'],
      ['AUTH  empty', 'OK'],
      ['AUTH b x\u00a0y', 'OK'],
      ['AUTH >a x', 'OK'],
      ['GET à)', null],
    );
  });

  it('names the user but no password in errors', async () => {
    const { stderr } = await runRedynamo('--requirepass', 'open', 'sesame', '--user', 'zoé', '+x');
    expect(stderr).to.include('user zoé').and.include('requirepass').and.not.include('sesame');
  });
});

describe('ACL rules in a ring', () => {
  const ring = useRing({ nodes: 2 });

  it('apply to scripts that run on another node', async () => {
    await ring().waitUntilAllUp();
    for (const { port } of ring().nodes) {
      await check(
        port,
        ['ACL SETUSER u on nopass (~à db=1 +@all -xnack)', 'OK'],
        ['AUTH u x', 'OK'],
        ['SELECT 1', 'OK'],
        ["EVAL return(redis.call('set',KEYS[1],1)) 1 à", 'OK'],
        ["EVAL redis.call('select',0)redis.call('set',KEYS[1],1) 1 à", 'ERR'],
      );
      await check(port, ['GET à', null]);
    }
  });
});
