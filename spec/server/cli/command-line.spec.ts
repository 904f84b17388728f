import { expect } from 'chai';
import { Command } from 'commander';
import { toolCommands } from '../../../lib/server/cli/commands.ts';
import { parseUrl, resolveEndpoint } from '../../../lib/server/cli/endpoint.ts';
import { addGlobalOptions, resolveSource } from '../../../lib/server/cli/options.ts';
import { directives } from '../../../lib/server/config/directives.ts';
import { isToolInvocation } from '../../../lib/server/launch/invocation.ts';
import { redynamo } from '../../support/run-tool.ts';

describe('choosing between the server and the tool', () => {
  const isTool = (line: string): boolean =>
    isToolInvocation(line.split(' '), (path) => path === 'backup');

  it("leaves the server's command lines to the server", () => {
    const lines = [
      ...['', '-', '-h', '-v', '--help', '--version', 'ring.conf', './status', 'x.conf --dir ring'],
      ...['--port 7000 --dir backup', '--user health on nopass', '--timeout 0 -', '--port=1'],
      ...['backup', 'backup --port 7000', 'backup -', '--requirepass -p'],
      ...directives.map(({ name }) => `--${name} status`),
    ];
    expect(lines.filter(isTool)).to.deep.equal([]);
  });

  it('recognizes every command after every global option', () => {
    const program = addGlobalOptions(new Command());
    for (const add of toolCommands) add(program, () => async () => {});
    const options = program.options.flatMap(({ short, long, required }) =>
      [short ?? long, long].map((flag) => (required ? `${flag} 1` : flag)),
    );
    const lines = program.commands.flatMap((command) =>
      options.map((option) => `${option} ${command.name()}`),
    );
    lines.push(
      'status',
      'backup backup',
      'backup --json x',
      '-p7001 wait',
      '--port=1 wait',
      '-p 1 typo',
    );
    expect(lines.filter((line) => !isTool(line))).to.deep.equal([]);
  });
});

describe("the tool's connection options", () => {
  const urls = {
    'redis://db.example': { host: 'db.example', port: 6379, tls: undefined },
    'REDISS://[::1]:7000/3\r\n': { host: '::1', port: 7000, db: 3, tls: {} },
    'valkey://secret@db/': { user: undefined, password: 'secret', host: 'db' },
    'redis://:a%40%C3%A9%@db': { user: undefined, password: 'a@é%' },
    'redis://me:p@s/s#:?@db:1': { user: 'me', password: 'p@s/s#:?', host: 'db', port: 1 },
    'my_db:7000': { host: 'my_db', port: 7000 },
    'unix:///run/redis@a b.sock': { path: '/run/redis@a b.sock', password: undefined },
    'unix://:pw@/run/r.sock': { path: '/run/r.sock', password: 'pw' },
  };
  for (const [url, expected] of Object.entries(urls)) {
    it(`parses ${url.trim()}`, () => void expect(parseUrl(url)).to.deep.include(expected));
  }

  it('prefers options to the URL, and the URL to the environment', () => {
    const uri = 'redis://:url@db:1';
    expect(resolveEndpoint({ uri, port: '2', pass: 'flag' }, 'env')).to.include({
      host: 'db',
      port: 2,
      password: 'flag',
    });
    expect(resolveEndpoint({ uri }, 'env').password).to.equal('url');
  });

  it("does not send the ring's password to a source", () => {
    expect(resolveSource('redis://db', {}, { REDISCLI_AUTH: 'ring' }).password).to.equal(undefined);
  });

  const mistakes = [
    ...[
      'status -p 0',
      'status -p x',
      'wait --timeout soon',
      'status extra',
      'ring leave',
      'statsu',
    ],
    ...[
      'status --password=hunter2',
      'status -u http://:hunter2@db',
      'verify redis://:hunter2@db:x',
    ],
    ...[
      'redis://:hunter2@db',
      'status redis://:hunter2@db',
      'status --cacert /missing',
      'verify db --ignore value',
    ],
  ];
  for (const line of mistakes) {
    it(`rejects '${line}' with one line that shows no password`, async () => {
      const { code, stdout, stderr } = await redynamo([
        '-s',
        '/missing',
        '--json',
        ...line.split(' '),
      ]);
      expect([code, JSON.parse(stdout).exitCode]).to.deep.equal([2, 2]);
      expect(stderr).to.match(/^redynamo: .+\n$/);
      expect(stdout + stderr).not.to.include('hunter2');
    });
  }

  it('describes the connection options and exit codes in the help of a subcommand', async () => {
    const { code, stdout } = await redynamo(['ring', 'remove', '--help']);
    expect(code).to.equal(0);
    expect(stdout).to.include('--force').and.include('--cacert').and.include('Exit codes');
  });
});
