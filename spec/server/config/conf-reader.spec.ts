import { mkdirSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { expect } from 'chai';
import { encodeLossless } from '../../../lib/base/lossless-utf8.ts';
import { ConfReader } from '../../../lib/server/config/conf-reader.ts';
import { Config, ConfigError } from '../../../lib/server/config/config.ts';
import { loadConfigText, withFiles } from './conf-file.ts';

function read(...paths: readonly string[]): Config {
  const config = new Config();
  const reader = new ConfReader();
  for (const path of paths) reader.file(path);
  reader.apply(config);
  return config;
}

describe('ConfReader', () => {
  it('reports the file and line of an invalid directive', () => {
    const bad: [string, RegExp][] = [
      ['port 1\n\nnonsense 3', /x\.conf:3: unknown directive 'nonsense'$/],
      ['port 70000', /x\.conf:1: bad value for 'port': .* between 0 and 65535/],
      ['port', /bad value for 'port'/],
      ['dir "half', /x\.conf:1: unbalanced quotes$/],
      ['appendfsync sometimes', /one of the following: always, everysec, no/],
      ['quorum 3 4 2', /R and W between 1 and N/],
      ['partitions 1000', /power of two/],
      ['cache-bytes 10', /memory value/],
      ['protected-mode maybe', /'yes' or 'no'/],
      ['quorum-db 0 0 1', /DB R W/],
      ['client-output-buffer-limit normal 1 2', /Wrong number of arguments/],
    ];
    for (const [text, message] of bad) {
      expect(() => loadConfigText(text), text).to.throw(ConfigError, message);
    }
  });

  it('reports all configuration errors in one message, with advice for unsupported directives', () => {
    const text =
      'maxmemory-clients 2gb\nport x\nhz 10\nloadmodule a.so\nloadmodule b.so\nreplicaof h 1';
    expect(() => loadConfigText(text))
      .to.throw(ConfigError)
      .with.property('message')
      .that.matches(/^the configuration has 5 errors\n/)
      .and.matches(/x\.conf:1: 'maxmemory-clients 2gb' is not supported: .*maxclients/)
      .and.matches(/x\.conf:2: bad value for 'port'/)
      .and.matches(/x\.conf:4: 'loadmodule a\.so'/)
      .and.matches(/x\.conf:5: 'loadmodule b\.so'/)
      .and.matches(/x\.conf:6: 'replicaof h' is not supported: .*seeds/);
  });

  it('accepts a maxmemory-clients of zero in any unit', () => {
    for (const none of ['0', '0%', '0mb']) {
      expect(loadConfigText(`maxmemory-clients ${none}`).text('maxmemory-clients')).to.equal('0');
    }
    expect(() => loadConfigText('maxmemory-clients 5%')).to.throw(ConfigError);
  });

  it('accepts an unsupported value if a later line overrides it', () => {
    expect(
      loadConfigText('maxmemory-clients 2gb\nmaxmemory-clients 0').text('maxmemory-clients'),
    ).to.equal('0');
    const reader = new ConfReader();
    reader.directive('slaveof', ['10.0.0.1', '6379'], 'x.conf:1');
    reader.directive('replicaof', ['no', 'one']);
    expect(() => reader.apply(new Config())).to.not.throw();
  });

  it('validates user lines, keeps the last line per user and never exposes passwords', () => {
    const text =
      'user app on\nuser app on ">a secret" ~* (+get ~b) +@all\n' +
      'USER default on nopass ~* &* +@all';
    const [app, other] = loadConfigText(text).text('user').split('\n');
    expect(app).to.match(/^app on #[0-9a-f]{64} ~\* \(\+get ~b\) \+@all$/);
    expect(other).to.equal('default on nopass ~* &* +@all');
    const wrong: readonly (readonly [string, RegExp])[] = [
      ['user app >secret +nothing', /'\+nothing' for user app: Unknown command/],
      ['user app >secret secret', /invalid rule for user app: Syntax error/],
      ['user app >secret (+get', /unmatched parenthesis in the rules of user app/],
      ['user "a b" >secret', /a name without spaces/],
    ];
    for (const [line, message] of wrong) {
      expect(() => loadConfigText(line), line)
        .to.throw(ConfigError, message)
        .with.property('message')
        .that.does.not.include('secret');
    }
  });

  it('parses quotes and escapes as Redis does and preserves arbitrary bytes', () => {
    const text = [
      '# comment',
      'bind 127.0.0.1 ::1',
      'requirepass "a \\"b\\"\\x21\\n"',
      "dir 'it\\'s here'",
      '\tCACHE-BYTES\t1GB \t',
      'seeds a:1, b:2',
      'protected-mode NO',
    ].join('\r\n');
    const config = loadConfigText(text);
    expect(config.text('bind')).to.equal('127.0.0.1 ::1');
    expect(config.text('requirepass')).to.equal('a "b"!\n');
    expect(config.text('dir')).to.equal(resolve("it's here"));
    expect(config.number('cache-bytes')).to.equal(1024 ** 3);
    expect(config.text('seeds')).to.equal('a:1,b:2');
    expect(config.flag('protected-mode')).to.equal(false);
    expect(config.isExplicitlySet('bind')).to.equal(true);
    expect(config.isExplicitlySet('port')).to.equal(false);
    const passwords: [string | Buffer, string][] = [
      ['requirepass "caf\\xc3\\xa9"', '636166c3a9'],
      ['requirepass café', '636166c3a9'],
      ['requirepass voilà', '766f696cc3a0'],
      [Buffer.from('requirepass café', 'latin1'), '636166e9'],
      ['requirepass "caf\\xe9"', '636166e9'],
    ];
    for (const [line, hex] of passwords) {
      const password = encodeLossless(loadConfigText(line).text('requirepass'));
      expect(password.toString('hex'), String(line)).to.equal(hex);
    }
  });

  it('reads UTF-8 and UTF-16 files with any line ending, with or without a byte-order mark', () => {
    const text = 'timeout 9\nrequirepass "é"\n\nmaxclients 7\n';
    const bigEndian = Buffer.from(`\ufeff${text}`, 'utf16le').swap16();
    const encodings: Readonly<Record<string, string | Buffer>> = {
      plain: text,
      mark: `\ufeff${text}`,
      'carriage returns': text.replaceAll('\n', '\r\n'),
      'converted twice': text.replaceAll('\n', '\r\r\n'),
      'carriage returns alone': text.replaceAll('\n', '\r'),
      'no last line end': text.trimEnd(),
      'UTF-16': Buffer.from(`\ufeff${text}`, 'utf16le'),
      'UTF-16 without a mark': Buffer.from(text, 'utf16le'),
      'UTF-16, big end first': bigEndian,
      'UTF-16, big end first, without a mark': bigEndian.subarray(2),
    };
    for (const [encoding, saved] of Object.entries(encodings)) {
      const config = loadConfigText(saved);
      const read = ['timeout', 'requirepass', 'maxclients'].map((name) => config.text(name));
      expect(read, encoding).to.deep.equal(['9', 'é', '7']);
    }
  });

  it('expands includes in place, with support for relative paths and glob patterns', () => {
    const files = {
      'x.conf': '',
      'b.part': 'timeout 2\nmaxclients 2',
      'a.part': 'timeout 1',
      '.c.part': 'timeout 3',
    };
    withFiles(files, (directory) => {
      const path = join(directory, 'x.conf');
      const cases: [string, string][] = [
        [`timeout 5\ninclude ${directory}/a.part`, '1'],
        [`include ${directory}/a.part\ntimeout 5`, '5'],
        [`include ${directory}/*.part`, '2'],
        [`include "${directory}/[a]?part"`, '1'],
        [`dir ${directory}\ninclude a.part`, '1'],
        [`timeout 5\ninclude ${directory}/none*.part`, '5'],
      ];
      for (const [text, timeout] of cases) {
        writeFileSync(path, text);
        expect(read(path).text('timeout'), text).to.equal(timeout);
      }
      writeFileSync(path, `include ${directory}/none.part`);
      expect(() => read(path)).to.throw(ConfigError, /x\.conf:1: cannot read .*none\.part/);
      writeFileSync(path, `include ${path}`);
      expect(() => read(path)).to.throw(ConfigError, /x\.conf:1: .* includes itself/);
      mkdirSync(join(directory, 'd'));
      expect(() => read(join(directory, 'd'))).to.throw(ConfigError, /cannot read .*EISDIR/);
    });
  });
});
