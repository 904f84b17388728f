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
import { unkeptDirectives } from '../../../lib/server/config/redis-directives.ts';
import { root } from '../../support/root.ts';
import { configured } from './conf-file.ts';

describe('config', () => {
  it('takes several words of a directive also as one, as a shell hands over what is quoted', () => {
    const config = new Config();
    config.give('quorum', ['2 1 1']);
    config.give('quorum-db', ['3 1 2']);
    config.give('dir', ['/a directory/with spaces']);
    expect([config.text('quorum'), config.text('quorum-db'), config.text('dir')]).to.deep.equal([
      '2 1 1',
      '3 1 2',
      '/a directory/with spaces',
    ]);
    expect(() => config.give('quorum', ['2 1'])).to.throw(/bad value for 'quorum'/);
  });

  it('takes no empty dir, which a variable that is not set would make the working directory', () => {
    expect(() => new Config().give('dir', [''])).to.throw(/'dir': argument must be the path/);
  });

  it('adds up the lines of a directive that speaks of several things', () => {
    const config = configured(
      'quorum-db 1 1 1\nquorum-db 2 2 2\nquorum-db 1 3 3\nclient-output-buffer-limit normal 1mb 0 0',
    );
    expect(config.text('quorum-db')).to.equal('1 3 3 2 2 2');
    expect(config.text('client-output-buffer-limit')).to.match(/^normal 1048576 0 0 slave /);
  });

  it('has one row for every name', () => {
    const names = allDirectives.flatMap(({ name, aliases = [] }) => [name, ...aliases]);
    expect(names.filter((name, at) => names.indexOf(name) !== at)).to.deep.equal([]);
    for (const { name } of allDirectives) expect(name).to.match(/^[a-z][a-z\d-]+$/);
  });

  it('takes the default of every directive in a file, and shows it again', () => {
    for (const row of allDirectives.filter(({ startOnly }) => !startOnly)) {
      const config = new Config();
      config.give(row.name, row.group === undefined ? [row.default] : row.default.split(' '));
      expect(config.text(row.name), row.name).to.equal(row.default);
    }
  });

  it('knows what Redis 8, Valkey 9 and KeyDB have beside the directives of Redis 7', () => {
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
    expect(() => configured(newer.join('\n'))).to.not.throw();
    expect(() => configured('cluster-databases 16')).to.throw(/only database 0/);
    expect(() => configured('active-replica yes')).to.throw(/every node of a ring takes writes/);
  });

  it('takes the value that promises nothing where a promise is not kept, and no other', () => {
    for (const { name, startOnly, instead } of unkeptDirectives) {
      const value = ['1', '16', 'yes', 'x'].find((text) => {
        try {
          new Config().give(name, [text]);
        } catch (error) {
          return String(error).includes(instead);
        }
        return false;
      });
      expect(value, name).to.be.a('string');
      if (startOnly) continue;
      const pair = [name, value ?? ''] as const;
      expect(() => new Config().set([pair]), name).to.throw(RedisError, /CONFIG SET failed/);
    }
  });

  it('answers under the older names of Redis too, and by what is true here', () => {
    const config = configured(
      'slaveof no one\nhash-max-ziplist-entries 64\nappendonly no\ncluster-announce-ip 10.0.0.1',
    );
    const shown = new Map(config.all());
    const names = ['hash-max-listpack-entries', 'hash-max-ziplist-entries', 'appendonly'];
    expect(names.map((name) => shown.get(name))).to.deep.equal(['64', '64', 'yes']);
    expect(config.text('announce-host')).to.equal('10.0.0.1');
    expect(shown.has('loadmodule')).to.equal(false);
    expect(config.givenWithoutEffect).to.deep.equal(['appendonly']);
  });

  it('lets CONFIG SET of what has no effect say all of it', () => {
    const config = configured('save 900 1\nsave 300 10');
    expect(config.text('save')).to.equal('900 1 300 10');
    config.set([['save', '60 5']]);
    expect(config.text('save')).to.equal('60 5');
    expect(configured('save 900 1\nsave ""').text('save')).to.equal('');
  });

  it('knows R and W by database, and refuses those that the ring has no room for', () => {
    const config = configured('quorum-db 1 1 3\nquorum-db 4 2 2');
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

  it('lets the command line win over the file', () => {
    const line = parseCommandLine(['x.conf', '--port', '7000', '--bind', '127.0.0.1', '::1']);
    expect(line.file).to.equal('x.conf');
    const config = configured('port 6000');
    for (const [name, args] of line.given) config.give(name, args);
    expect(config.number('port')).to.equal(7000);
    expect(config.text('bind')).to.equal('127.0.0.1 ::1');
  });

  it('reads a line of a file in one argument, and takes a password that looks like an option', () => {
    const given = (...args: readonly string[]) => parseCommandLine(args).given;
    expect(given('--requirepass "a b"', '--save 60 1')).to.deep.equal([
      ['requirepass', ['a b']],
      ['save', ['60', '1']],
    ]);
    expect(given('--requirepass', '-v')).to.deep.equal([['requirepass', ['-v']]]);
    expect(() => given('--requirepass "a')).to.throw(ConfigError, 'behind --requirepass');
  });

  it('refuses more than one file', () => {
    expect(() => parseCommandLine(['a.conf', 'b.conf'])).to.throw(ConfigError, "'b.conf'");
    expect(parseCommandLine(['--help']).help).to.equal(true);
    expect(parseCommandLine(['-v']).version).to.equal(true);
  });

  it('changes all of a CONFIG SET or nothing, and tells who listens', () => {
    const config = new Config();
    let told = 0;
    config.onChange('maxclients', () => {
      told += 1;
    });
    config.set([
      ['maxclients', '5'],
      ['TIMEOUT', '7'],
    ]);
    expect([config.number('maxclients'), config.number('timeout'), told]).to.deep.equal([5, 7, 1]);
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
    expect([config.number('maxclients'), told]).to.deep.equal([5, 1]);
  });

  it('lets the longest value through the output limit', () => {
    const [, hardBytes] = new Config().text('client-output-buffer-limit').split(' ');
    expect(Number(hardBytes)).to.be.above(new Config().number('proto-max-bulk-len'));
  });

  it('is documented whole in conf/redynamo.conf, with the defaults in force', () => {
    const file = join(root, 'conf', 'redynamo.conf');
    const text = readFileSync(file, 'utf8');
    const config = configured(text);
    const paragraphs = text.split('\n\n');
    for (const { name, default: value, mutable = false } of directives) {
      const line = new RegExp(`^(# )?${name} `, 'm');
      const about = paragraphs.find((paragraph) => line.test(paragraph));
      expect(about?.includes('CONFIG SET may change'), name).to.equal(mutable);
      const inForce = name === 'dir' ? resolve(value) : value;
      expect(config.text(name), name).to.equal(inForce);
    }
  });
});
