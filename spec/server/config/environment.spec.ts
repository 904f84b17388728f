import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { parseCommandLine } from '../../../lib/server/config/command-line.ts';
import { ConfReader } from '../../../lib/server/config/conf-reader.ts';
import { rewriteConfFile } from '../../../lib/server/config/conf-writer.ts';
import { Config } from '../../../lib/server/config/config.ts';
import { type Environment, unknownVariables } from '../../../lib/server/config/environment.ts';
import { withFiles } from './conf-file.ts';

function loadFrom(directory: string, environment: Environment): Config {
  const config = new Config();
  config.file = join(directory, 'x.conf');
  config.rewriter = rewriteConfFile;
  const reader = new ConfReader();
  reader.directive('dir', [directory]);
  reader.file(config.file);
  reader.environment(environment);
  reader.apply(config);
  return config;
}

const variables = (...pairs: readonly string[]): Environment =>
  Object.fromEntries(pairs.map((pair) => `REDYNAMO_${pair}`.split(/=(.*)/s)));

const load = (environment: Environment, files: Record<string, string> = {}): Config =>
  withFiles({ 'x.conf': '', ...files }, (directory) => loadFrom(directory, environment));

describe('directives from the environment and from value files', () => {
  it('overrides the file with literal values, unless the variable is empty', () => {
    const config = load(
      variables('QUORUM=5 3 3', 'PEER_SECRET=# "a\\n b', 'REQUIREPASS=', 'TLS_CERT_FILE=a b'),
      { 'x.conf': 'quorum 1 1 1\nrequirepass kept' },
    );
    const values = ['quorum', 'peer-secret', 'requirepass', 'tls-cert-file'].map((name) =>
      config.text(name),
    );
    expect(values).to.deep.equal(['5 3 3', '# "a\\n b', 'kept', 'a b']);
  });

  it('takes one entry per line for a repeatable directive', () => {
    expect(load(variables('QUORUM_DB=1 1 1\r\n2 3 3\n')).text('quorum-db')).to.equal('1 1 1 2 3 3');
  });

  it('reads a value file without its byte order mark and final line break', () => {
    const config = load(variables('PEER_SECRET_FILE=a b'), {
      'x.conf': 'RequirePass-File "a b"',
      'a b': '\ufeff pass word\r\n',
    });
    expect(config.text('peer-secret')).to.equal(' pass word');
    expect(config.text('requirepass')).to.equal(' pass word');
    expect(parseCommandLine(['--requirepass-file=a']).directives).to.deep.equal([
      ['requirepass-file', ['a']],
    ]);
  });

  it('does not let CONFIG SET read a file', () => {
    expect(() => new Config().set([['requirepass-file', 'a']])).to.throw('Unknown option');
  });

  it('ignores Kubernetes service links and reports other unknown names', () => {
    const environment = variables(
      'PORT=tcp://10.0.0.1:1',
      'PEER_PORT=tcp://[fd00::1]:2',
      'SERVICE_HOST=10.0.0.1',
      'PEER_SERVICE_PORT_BUS=2',
      'PORT_1_TCP_PORT=1',
      'HEALTH_SOCKET=/a',
      'REQUIRPASS=a',
    );
    expect(load(environment).text('port')).to.equal('6379');
    expect(unknownVariables(environment)).to.deep.equal(['REDYNAMO_REQUIRPASS']);
  });

  for (const [pairs, message] of [
    [['PORT=x'], /^REDYNAMO_PORT: bad value for 'port'/],
    [['REQUIREPASS_FILE=missing'], /^REDYNAMO_REQUIREPASS_FILE: cannot read .*missing/],
    [['REQUIREPASS_FILE=blank'], /blank is empty$/],
    [['REQUIREPASS=a', 'REQUIREPASS_FILE=blank'], /REDYNAMO_REQUIREPASS is also set/],
  ] as const) {
    it(`rejects ${pairs.join(' with ')}`, () => {
      expect(() => load(variables(...pairs), { blank: '\n' })).to.throw(message);
    });
  }

  it('keeps external values out of a rewritten file, even after CONFIG SET', () => {
    withFiles({ 'x.conf': 'requirepass-file pass\n', pass: 'hidden' }, (directory) => {
      const config = loadFrom(directory, variables('PEER_SECRET=hidden', 'USER=hidden on'));
      config.set([
        ['requirepass', 'hidden too'],
        ['timeout', '7'],
      ]);
      expect(config.rewrite(['hidden on', 'app on'])).to.deep.equal(['requirepass']);
      const text = readFileSync(config.file, 'utf8');
      expect(text)
        .to.include('requirepass-file pass')
        .and.include('timeout 7')
        .and.include('user app on');
      expect(text).not.to.include('hidden');
    });
  });
});
