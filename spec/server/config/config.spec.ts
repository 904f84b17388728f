import { readFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { expect } from 'chai';
import { RedisError } from '../../../lib/base/errors.ts';
import { parseCommandLine } from '../../../lib/server/config/command-line.ts';
import { allDirectives, Config, ConfigError } from '../../../lib/server/config/config.ts';
import {
  checkDatabaseQuorums,
  databaseQuorums,
} from '../../../lib/server/config/database-quorums.ts';
import { directives } from '../../../lib/server/config/directives.ts';
import { unsupportedDirectives } from '../../../lib/server/config/redis-directives.ts';
import { root } from '../../support/root.ts';
import { loadConfigText } from './conf-file.ts';

describe('Config', () => {
  it('accepts a multi-word value that is passed as one quoted argument', () => {
    const config = new Config();
    config.applyDirective('quorum', ['2 1 1']);
    config.applyDirective('quorum-db', ['3 1 2']);
    config.applyDirective('dir', ['/a directory/with spaces']);
    expect([config.text('quorum'), config.text('quorum-db'), config.text('dir')]).to.deep.equal([
      '2 1 1',
      '3 1 2',
      '/a directory/with spaces',
    ]);
    expect(() => config.applyDirective('quorum', ['2 1'])).to.throw(/bad value for 'quorum'/);
  });

  it('rejects an empty dir instead of using the working directory', () => {
    expect(() => new Config().applyDirective('dir', [''])).to.throw(
      /'dir': argument must be the path/,
    );
  });

  it('merges repeated lines of a cumulative directive', () => {
    const config = loadConfigText(
      'quorum-db 1 1 1\nquorum-db 2 2 2\nquorum-db 1 3 3\nclient-output-buffer-limit normal 1mb 0 0',
    );
    expect(config.text('quorum-db')).to.equal('1 3 3 2 2 2');
    expect(config.text('client-output-buffer-limit')).to.match(/^normal 1048576 0 0 slave /);
  });

  it('has unique directive names and aliases', () => {
    const names = allDirectives.flatMap(({ name, aliases = [] }) => [name, ...aliases]);
    expect(names.filter((name, at) => names.indexOf(name) !== at)).to.deep.equal([]);
    for (const { name } of allDirectives) expect(name).to.match(/^[a-z][a-z\d-]+$/);
  });

  it('accepts and round-trips the default value of every directive', () => {
    for (const row of allDirectives.filter(({ startOnly }) => !startOnly)) {
      const config = new Config();
      config.applyDirective(
        row.name,
        row.group === undefined ? [row.default] : row.default.split(' '),
      );
      expect(config.text(row.name), row.name).to.equal(row.default);
    }
  });

  it('recognizes directives from Redis 8, Valkey 9 and KeyDB', () => {
    const newer = [
      'aof-load-corrupt-tail-max-size 1mb',
      'cluster-databases 1',
      'cluster-manual-failover-timeout 5000',
      'commandlog-execution-slower-than 10000',
      'lookahead 16',
      'mptcp yes',
      'server-threads 2',
      'slot-migration-max-failover-repl-bytes -1',
      'stream-idmp-duration 100',
    ];
    expect(() => loadConfigText(newer.join('\n'))).to.not.throw();
    expect(() => loadConfigText('cluster-databases 16')).to.throw(/only database 0/);
    expect(() => loadConfigText('active-replica yes')).to.throw(
      /every node of a ring accepts writes/,
    );
  });

  it('rejects non-default values of unsupported directives', () => {
    for (const { name, startOnly, advice } of unsupportedDirectives) {
      const value = ['1', '16', 'yes', 'x'].find((text) => {
        try {
          new Config().applyDirective(name, [text]);
        } catch (error) {
          return String(error).includes(advice);
        }
        return false;
      });
      expect(value, name).to.be.a('string');
      if (startOnly) continue;
      const pair = [name, value ?? ''] as const;
      expect(() => new Config().set([pair]), name).to.throw(RedisError, /CONFIG SET failed/);
    }
  });

  it('resolves legacy Redis directive names and reports effective values', () => {
    const config = loadConfigText(
      'slaveof no one\nhash-max-ziplist-entries 64\nappendonly no\ncluster-announce-ip 10.0.0.1',
    );
    const shown = new Map(config.all());
    const names = ['hash-max-listpack-entries', 'hash-max-ziplist-entries', 'appendonly'];
    expect(names.map((name) => shown.get(name))).to.deep.equal(['64', '64', 'yes']);
    expect(config.text('announce-host')).to.equal('10.0.0.1');
    expect(shown.has('loadmodule')).to.equal(false);
    expect(config.ignoredDirectiveNames).to.deep.equal(['appendonly']);
  });

  it('replaces all save rules on CONFIG SET instead of merging them', () => {
    const config = loadConfigText('save 900 1\nsave 300 10');
    expect(config.text('save')).to.equal('900 1 300 10');
    config.set([['save', '60 5']]);
    expect(config.text('save')).to.equal('60 5');
    expect(loadConfigText('save 900 1\nsave ""').text('save')).to.equal('');
  });

  it('parses quorum-db and rejects unknown databases and quorums above N', () => {
    const config = loadConfigText('quorum-db 1 1 3\nquorum-db 4 2 2');
    expect([...databaseQuorums(config)]).to.deep.equal([
      [1, { r: 1, w: 3 }],
      [4, { r: 2, w: 2 }],
    ]);
    expect(databaseQuorums(new Config()).size).to.equal(0);
    checkDatabaseQuorums(config, { n: 3, databases: 5 });
    const bad = [
      [{ n: 3, databases: 4 }, /^bad value for 'quorum-db': the databases are 0 to 3, got 4$/],
      [{ n: 2, databases: 16 }, /'quorum-db': R and W must be between 1 and N \(2\), got '1 1 3'$/],
    ] as const;
    for (const [ring, message] of bad) {
      expect(() => checkDatabaseQuorums(config, ring)).to.throw(ConfigError, message);
    }
  });

  it('gives command-line directives precedence over the file', () => {
    const line = parseCommandLine(['x.conf', '--port', '7000', '--bind', '127.0.0.1', '::1']);
    expect(line.file).to.equal('x.conf');
    const config = loadConfigText('port 6000');
    for (const [name, args] of line.directives) config.applyDirective(name, args);
    expect(config.number('port')).to.equal(7000);
    expect(config.text('bind')).to.equal('127.0.0.1 ::1');
  });

  it('accepts a directive and its values in one argument, and a password that looks like a flag', () => {
    const given = (...args: readonly string[]) => parseCommandLine(args).directives;
    expect(given('--requirepass "a b"', '--save 60 1')).to.deep.equal([
      ['requirepass', ['a b']],
      ['save', ['60', '1']],
    ]);
    expect(given('--requirepass', '-v')).to.deep.equal([['requirepass', ['-v']]]);
    expect(() => given('--requirepass "a')).to.throw(ConfigError, 'after --requirepass');
  });

  it('rejects more than one configuration file on the command line', () => {
    expect(() => parseCommandLine(['a.conf', 'b.conf'])).to.throw(ConfigError, "'b.conf'");
    expect(parseCommandLine(['--help']).help).to.equal(true);
    expect(parseCommandLine(['-v']).version).to.equal(true);
  });

  it('applies CONFIG SET atomically and notifies listeners', () => {
    const config = new Config();
    let notifications = 0;
    config.onChange('maxclients', () => {
      notifications += 1;
    });
    config.set([
      ['maxclients', '5'],
      ['TIMEOUT', '7'],
    ]);
    expect([config.number('maxclients'), config.number('timeout'), notifications]).to.deep.equal([
      5, 7, 1,
    ]);
    config.set([
      ['quorum-strict', 'yes'],
      ['request-timeout-ms', '250'],
      ['hint-quota-bytes', '1mb'],
    ]);
    const ring = ['quorum-strict', 'request-timeout-ms', 'hint-quota-bytes'];
    expect(ring.map((name) => config.number(name))).to.deep.equal([1, 250, 1024 ** 2]);
    const refused: [string, string, RegExp][] = [
      ['timeout', '-1', /^ERR CONFIG SET failed \(possibly related to argument 'timeout'\) - /],
      ['port', '1', /can't set immutable config$/],
      ['what', '1', /^ERR Unknown option or number of arguments for CONFIG SET - 'what'$/],
      ['maxclients', '9', /duplicate parameter$/],
      ['client-output-buffer-limit', 'normal 1 2', / - Wrong number of arguments in buffer/],
      ['client-output-buffer-limit', 'master 1 2 3', / - Invalid client class specified in/],
      ['client-output-buffer-limit', 'normal 1 2 -3', / - Error in hard, soft or soft_seconds/],
    ];
    for (const [name, value, text] of refused) {
      const pairs = [
        ['maxclients', '9'],
        [name, value],
      ] as const;
      expect(() => config.set(pairs)).to.throw(RedisError, text);
    }
    expect([config.number('maxclients'), notifications]).to.deep.equal([5, 1]);
  });

  it('has a default hard output limit above the maximum value size', () => {
    const [, hardBytes] = new Config().text('client-output-buffer-limit').split(' ');
    expect(Number(hardBytes)).to.be.above(new Config().number('proto-max-bulk-len'));
  });

  it('documents every directive with its summary and default in conf/redynamo.conf', () => {
    const file = join(root, 'conf', 'redynamo.conf');
    const text = readFileSync(file, 'utf8');
    const config = loadConfigText(text);
    const paragraphs = text.trimEnd().split('\n\n');
    for (const { name, default: value, mutable = false, summary } of directives) {
      const lastLine = new RegExp(`\\n(# )?${name} .*$`);
      const about = paragraphs.find((paragraph) => lastLine.test(paragraph));
      const comment = about?.replaceAll('\n# ', ' ').slice('# '.length);
      expect(comment?.slice(0, summary.length), name).to.equal(summary);
      expect(about?.includes('CONFIG SET may change'), name).to.equal(mutable);
      const effective = name === 'dir' ? resolve(value) : value;
      expect(config.text(name), name).to.equal(effective);
    }
  });
});
