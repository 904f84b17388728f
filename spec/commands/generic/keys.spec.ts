import { expect } from 'chai';
import { RedisError } from '../../../lib/base/errors.ts';
import { CommandHarness } from '../../support/command-harness.ts';

const syntax = '-ERR syntax error';
const noInteger = '-ERR value is not an integer or out of range';
const sameObject = '-ERR source and destination objects are the same';

for (const late of [false, true]) {
  describe(`key commands with a coordinator that replies ${late ? 'late' : 'at once'}`, () => {
    let harness: CommandHarness;

    beforeEach(() => {
      harness = new CommandHarness();
      harness.coordinator.asyncReplies = late;
    });

    it('non-atomic RENAME and MOVE return UNCERTAIN when the source cannot be deleted', async () => {
      harness.node.units.isCrossShard = true;
      await harness.run('mset', 'a', '1', 'm', '2');
      harness.coordinator.put = () => {
        throw new RedisError('CLUSTERDOWN need 3 replicas, 2 reachable');
      };
      for (const line of [
        ['rename', 'a', 'b'],
        ['move', 'm', '1'],
      ]) {
        expect(await harness.run(...line)).to.equal(
          '-UNCERTAIN the target was written, but the source could not be deleted: ' +
            'UNAVAILABLE need 3 replicas, 2 reachable',
        );
      }
      expect(await harness.run('mget', 'a', 'b')).to.deep.equal(['1', '1']);
    });

    it('DEL, UNLINK, EXISTS and TOUCH return the number of existing keys', () =>
      harness.expectReplies([
        ['mset a 1 b 2 c 3', '+OK'],
        ['exists a', 1],
        ['exists a a x', 2],
        ['touch a b x', 2],
        ['del a a x', 1],
        ['unlink b c', 2],
        ['del a', 0],
        ['type a', '+none'],
        ['set a 1', '+OK'],
        ['type a', '+string'],
      ]));

    it('the EXPIRE commands and PERSIST set, replace and remove a TTL', () =>
      harness.expectReplies([
        ['expire a 10', 0],
        ['set a 1', '+OK'],
        ['expire a 10', 1],
        ['pttl a', 10_000],
        ['pexpire a 1499', 1],
        ['ttl a', 1],
        ['pexpire a 1500', 1],
        ['ttl a', 2],
        [`expireat a ${harness.nowMs / 1000 + 5}`, 1],
        ['pexpiretime a', harness.nowMs + 5000],
        [`pexpireat a ${harness.nowMs + 700}`, 1],
        ['expiretime a', Math.floor((harness.nowMs + 700 + 500) / 1000)],
        ['persist a', 1],
        ['persist a', 0],
        ['ttl a', -1],
        ['expiretime a', -1],
        ['pexpiretime b', -2],
        ['ttl b', -2],
        ['expire a -1', 1],
        ['exists a', 0],
        ['set a 1', '+OK'],
        ['pexpireat a 0', 1],
        ['exists a', 0],
      ]));

    it('EXPIRE honours NX, XX, GT and LT, and rejects invalid arguments', () =>
      harness.expectReplies([
        ['set a 1', '+OK'],
        ['expire a 10 xx', 0],
        ['expire a 10 gt', 0],
        ['expire a 10 lt', 1],
        ['expire a 20 nx', 0],
        ['expire a 20 lt', 0],
        ['expire a 20 XX GT', 1],
        ['ttl a', 20],
        ['expire a 1 zz', '-ERR Unsupported option zz'],
        [
          'expire a 1 nx gt',
          '-ERR NX and XX, GT or LT options at the same time are not compatible',
        ],
        ['expire a 1 gt lt', '-ERR GT and LT options at the same time are not compatible'],
        ['expire a x', noInteger],
        ['expire a 9223372036854775807', "-ERR invalid expire time in 'expire' command"],
        ['pexpire a 9223372036854775807', "-ERR invalid expire time in 'pexpire' command"],
        ['expire a -9223372036854775807', "-ERR invalid expire time in 'expire' command"],
      ]));

    it('hides an expired key from all read commands', async () => {
      await harness.run('set', 'a', 1, 'px', 10);
      await harness.node.time.advance(9);
      expect(await harness.run('pttl', 'a')).to.equal(1);
      await harness.node.time.advance(1);
      await harness.expectReplies([
        ['get a', null],
        ['exists a', 0],
        ['ttl a', -2],
        ['keys *', []],
        ['dbsize', 0],
      ]);
    });

    it('RENAME moves the value and its expiry', () =>
      harness.expectReplies([
        ['rename a b', '-ERR no such key'],
        ['set a 1 ex 10', '+OK'],
        ['set b 2', '+OK'],
        ['rename a b', '+OK'],
        ['mget a b', [null, '1']],
        ['ttl b', 10],
        ['set a 3', '+OK'],
        ['renamenx a b', 0],
        ['mget a b', ['3', '1']],
        ['renamenx a c', 1],
        ['mget a c', [null, '3']],
        ['renamenx a c', '-ERR no such key'],
        ['renamenx c c', 0],
      ]));

    it('RENAME onto itself writes nothing', async () => {
      await harness.run('set', 'a', 1);
      const before = await harness.run('dyn.context', 'get', 'a');
      expect(await harness.run('rename', 'a', 'a')).to.equal('+OK');
      expect(await harness.run('dyn.context', 'get', 'a')).to.equal(before);
      expect(await harness.run('rename', 'x', 'x')).to.equal('-ERR no such key');
    });

    it('RENAME keeps the source when the target cannot be written', async () => {
      harness.coordinator.keyErrors.set('b', new RedisError('UNCERTAIN acknowledged by 1 of 2'));
      await harness.expectReplies([
        ['set a 1', '+OK'],
        ['rename a b', '-UNCERTAIN acknowledged by 1 of 2'],
        ['get a', '1'],
      ]);
    });

    it('COPY and MOVE work across databases', () =>
      harness.expectReplies([
        ['set a 1 ex 10', '+OK'],
        ['copy a b', 1],
        ['ttl b', 10],
        ['copy a b', 0],
        ['copy x b', 0],
        ['set a 2', '+OK'],
        ['copy a b replace', 1],
        ['get b', '2'],
        ['copy a a', sameObject],
        ['copy a a db 0', sameObject],
        ['copy a a db 3', 1],
        ['copy a b db 16', '-ERR DB index is out of range'],
        ['copy a b db x', noInteger],
        ['copy a b db', syntax],
        ['copy a b foo', syntax],
        ['move a 3', 0],
        ['move a 4', 1],
        ['get a', null],
        ['move a 4', 0],
        ['move b 0', sameObject],
        ['move b 16', '-ERR DB index is out of range'],
        ['move b x', noInteger],
        ['select 4', '+OK'],
        ['get a', '2'],
      ]));

    it('SCAN returns every key over a full iteration', async () => {
      for (let at = 0; at < 25; at += 1) await harness.run('set', `key:${at}`, at);
      const found = new Set<string>();
      let cursor: unknown = '0';
      do {
        const page: unknown = await harness.run('scan', String(cursor), 'count', 7);
        const [next, keys] = Array.isArray(page) ? page : [];
        for (const key of keys) found.add(key);
        cursor = next;
      } while (cursor !== '0');
      expect(found.size).to.equal(25);
    });

    it('SCAN examines extra keys when few match, and returns COUNT keys when all match', async () => {
      for (let at = 0; at < 200; at += 1) await harness.run('set', `key:${at}`, at);
      expect(await harness.run('scan', '0', 'match', 'worker:*')).to.deep.equal(['0', []]);
      const page: unknown = await harness.run('scan', '0', 'match', 'key:*', 'count', 7);
      const [cursor, keys] = Array.isArray(page) ? page : [];
      expect(cursor, 'the cursor is scaled to fit into 32 bits').to.equal('7');
      expect(keys).to.have.length(7);
    });

    it('SCAN filters by MATCH and TYPE, and rejects invalid arguments', () =>
      harness.expectReplies([
        ['mset a 1 ab 2 b 3', '+OK'],
        ['scan 0 match a*', ['0', ['a', 'ab']]],
        ['scan 0 type string count 100', ['0', ['a', 'ab', 'b']]],
        ['scan 0 TYPE list', ['0', []]],
        ['scan 18446744073709551615', ['0', []]],
        ['scan 18446744073709551616', '-ERR invalid cursor'],
        ['scan x', '-ERR invalid cursor'],
        ['scan -1', '-ERR invalid cursor'],
        ['scan 0 count 0', syntax],
        ['scan 0 count x', noInteger],
        ['scan 0 match', syntax],
        ['scan 0 foo', syntax],
      ]));

    it('KEYS, RANDOMKEY and DBSIZE apply to the selected database', () =>
      harness.expectReplies([
        ['randomkey', null],
        ['mset a 1 ab 2 b 3', '+OK'],
        ['keys *', ['a', 'ab', 'b']],
        ['keys ?', ['a', 'b']],
        ['keys x', []],
        ['randomkey', 'a'],
        ['dbsize', 3],
        ['select 1', '+OK'],
        ['keys *', []],
        ['dbsize', 0],
      ]));

    it('KEYS, SAVE and a large SCAN read in pages small enough not to time out on a busy ring', async () => {
      const keys = Array.from({ length: 2500 }, (_, at) => `key:${at}`);
      await harness.run('mset', ...keys.flatMap((key) => [key, '1']));
      expect(await harness.run('keys', '*')).to.have.length(2500);
      expect(await harness.run('scan', '0', 'count', '2500')).to.have.nested.property(
        '1.length',
        2500,
      );
      expect(await harness.run('save')).to.equal('+OK');
    });

    it('SCAN grows its page size inside a script, to limit re-executions', async () => {
      const keys = Array.from({ length: 500 }, (_, at) => `key:${at}`);
      await harness.run('mset', ...keys.flatMap((key) => [key, '1']));
      let pages = 0;
      const scan = harness.coordinator.scan.bind(harness.coordinator);
      harness.coordinator.scan = (db, cursor, count) => {
        pages += 1;
        return scan(db, cursor, count);
      };
      const walk = `local found, cursor = 0, '0'
        repeat
          local page = redis.call('scan', cursor)
          cursor, found = page[1], found + #page[2]
        until cursor == '0'
        return found`;
      expect(await harness.run('eval', walk, '0')).to.equal(500);
      expect(pages).to.be.at.most(8);
    });

    it('FLUSHDB empties the selected database and FLUSHALL empties all databases', () =>
      harness.expectReplies([
        ['set a 1', '+OK'],
        ['select 1', '+OK'],
        ['set b 1', '+OK'],
        ['flushdb async sync', syntax],
        ['flushdb now', syntax],
        ['flushdb async', '+OK'],
        ['dbsize', 0],
        ['select 0', '+OK'],
        ['dbsize', 1],
        ['flushall SYNC', '+OK'],
        ['dbsize', 0],
      ]));

    it('OBJECT reports the encodings and reference counts that Redis would', async () => {
      const noFrequency = '-ERR An LFU maxmemory policy is not selected, access frequency not';
      await harness.expectReplies([
        ['set a 123', '+OK'],
        ['object encoding a', 'int'],
        ['object refcount a', 2147483647],
        ['set a 0123', '+OK'],
        ['object encoding a', 'embstr'],
        ['object refcount a', 1],
        ['object idletime a', 0],
        ['object encoding x', null],
        ['object freq x', null],
        ['object foo x', "-ERR unknown subcommand 'foo'. Try OBJECT HELP."],
      ]);
      expect(await harness.run('object', 'freq', 'a')).to.match(new RegExp(`^${noFrequency}`));
      harness.node.settings.set([['maxmemory-policy', 'allkeys-lfu']]);
      expect(await harness.run('object', 'freq', 'a')).to.equal(5);
      await harness.run('set', 'a', 'x'.repeat(44));
      expect(await harness.run('object', 'encoding', 'a')).to.equal('embstr');
      await harness.run('set', 'a', 'x'.repeat(45));
      expect(await harness.run('object', 'encoding', 'a')).to.equal('raw');
    });

    it('MEMORY USAGE grows with the size of the value', async () => {
      await harness.run('set', 'a', '');
      const empty = await harness.run('memory', 'usage', 'a');
      expect(empty).to.be.within(30, 100);
      await harness.run('set', 'b', 'x'.repeat(100));
      expect(await harness.run('memory', 'usage', 'b', 'samples', 0)).to.equal(Number(empty) + 100);
      await harness.expectReplies([
        ['memory usage x', null],
        ['memory usage a samples -1', syntax],
        ['memory usage a samples', syntax],
        ['memory usage a samples x', noInteger],
        ['memory usage a foo', syntax],
      ]);
    });
  });
}
