import { expect } from 'chai';
import { RedisError } from '../../../lib/base/errors.ts';
import type { Session } from '../../../lib/commands/session/session.ts';
import { maxTrackedKeys } from '../../../lib/commands/session/tracked-contexts.ts';
import { CommandHarness } from '../../support/command-harness.ts';

for (const late of [false, true]) {
  describe(`DYN.CONTEXT TRACK with replies that arrive ${late ? 'asynchronously' : 'synchronously'}`, () => {
    let harness: CommandHarness;
    let other: Session;

    beforeEach(async () => {
      harness = new CommandHarness();
      harness.coordinator.asyncReplies = late;
      other = harness.node.connect();
      await harness.run('dyn.context', 'track', 'on');
    });

    async function siblings(key: string): Promise<unknown> {
      return Object(await harness.runOn(other, 'dyn.get', key))[1];
    }

    it('SET replaces the value that the connection read and keeps a newer one as a sibling', async () => {
      await harness.runOn(other, 'set', 'cart', 'milk');
      expect(await harness.run('get', 'cart')).to.equal('milk');
      await harness.runOn(other, 'set', 'cart', 'milk, bread');
      await harness.run('set', 'cart', 'milk, eggs');
      expect(await siblings('cart')).to.deep.equal(['milk, eggs', 'milk, bread']);
    });

    it('resolves siblings with a SET after reading the key', async () => {
      await harness.runOn(other, 'dyn.put', 'cart', '', 'milk');
      await harness.runOn(other, 'dyn.put', 'cart', '', 'bread');
      await harness.run('mget', 'cart');
      await harness.run('set', 'cart', 'milk, bread');
      expect(await siblings('cart')).to.deep.equal(['milk, bread']);
    });

    it('keeps a concurrent write as a sibling when the connection read the key as missing', async () => {
      expect(await harness.run('get', 'cart')).to.equal(null);
      await harness.runOn(other, 'set', 'cart', 'milk');
      await harness.run('setex', 'cart', 100, 'bread');
      expect(await siblings('cart')).to.deep.equal(['bread', 'milk']);
    });

    it('overwrites a key that the connection has never accessed, like a plain SET', async () => {
      await harness.runOn(other, 'set', 'cart', 'milk');
      await harness.run('mset', 'cart', 'bread');
      expect(await siblings('cart')).to.deep.equal(['bread']);
    });

    it('creates no siblings from the pipelined writes of one connection', async () => {
      await Promise.all([
        harness.run('set', 'a', 1),
        harness.run('set', 'a', 2),
        harness.run('append', 'a', 3),
        harness.run('set', 'a', 4),
      ]);
      expect(await siblings('a')).to.deep.equal(['4']);
    });

    it('does not update the tracked context on a failed SETNX, STRLEN or TTL', async () => {
      await harness.run('set', 'a', 1);
      await harness.runOn(other, 'set', 'a', 2);
      await harness.expectReplies([
        ['setnx a 3', 0],
        ['strlen a', 1],
        ['ttl a', -1],
        ['set a 4', '+OK'],
      ]);
      expect(await siblings('a')).to.deep.equal(['4', '2']);
    });

    it('updates the tracked context on SET GET, even if NX prevents the write', async () => {
      await harness.run('set', 'a', 1);
      await harness.runOn(other, 'set', 'a', 2);
      await harness.expectReplies([
        ['set a 3 nx get', '2'],
        ['set a 4', '+OK'],
      ]);
      expect(await siblings('a')).to.deep.equal(['4']);
    });

    it('DEL and GETDEL remove and report only values that the connection has seen', async () => {
      await harness.run('mset', 'a', 1, 'b', 1, 'c', 1);
      await harness.runOn(other, 'mset', 'a', 2, 'b', 2);
      await harness.expectReplies([
        ['getdel a', null],
        ['del b c x', 1],
        ['mget a b c', ['2', '2', null]],
        ['getdel a', '2'],
        ['del b', 1],
        ['mget a b', [null, null]],
      ]);
    });

    it('fully deletes a key that the connection has never accessed', async () => {
      await harness.runOn(other, 'mset', 'a', 1, 'b', 2);
      await harness.expectReplies([
        ['getdel a', '1'],
        ['del b', 1],
        ['exists a b', 0],
      ]);
    });

    it('tracks contexts separately for each database', async () => {
      await harness.run('set', 'a', 1);
      await harness.runOn(other, 'select', 1);
      await harness.runOn(other, 'set', 'a', 2);
      await harness.run('select', 1);
      await harness.run('set', 'a', 3);
      expect(await siblings('a')).to.deep.equal(['3']);
    });

    it('runs later commands after an earlier one fails', async () => {
      harness.coordinator.keyErrors.set('down', new RedisError('CLUSTERDOWN need 2'));
      const replies = await Promise.all([
        harness.run('get', 'down'),
        harness.run('set', 'down', 1),
        harness.run('set', 'a', 1),
      ]);
      expect(replies).to.deep.equal(['-UNAVAILABLE need 2', '-UNAVAILABLE need 2', '+OK']);
    });

    it('rejects a key beyond the tracking limit without writing it, and suggests TRACK OFF', async () => {
      for (let at = 0; at < maxTrackedKeys; at += 1) void harness.run('get', `key:${at}`);
      expect(await harness.run('set', 'one more', 1)).to.match(/^-ERR .*TRACK OFF/);
      expect(await harness.run('get', 'one more')).to.match(/^-ERR .*TRACK OFF/);
      expect(await harness.run('set', 'key:0', 1)).to.equal('+OK');
      expect(await harness.run('dyn.context', 'track', 'off')).to.equal('+OK');
      expect(await harness.run('get', 'one more')).to.equal(null);
    });

    it('accepts only ON and OFF, and is disabled by RESET', async () => {
      await harness.expectReplies([
        ['dyn.context track maybe', '-ERR syntax error'],
        ['dyn.context track ON', '+OK'],
      ]);
      await harness.run('reset');
      expect(harness.session.contexts).to.equal(undefined);
    });

    it('still counts keyspace hits and misses while tracking', async () => {
      await harness.run('get', 'a');
      await harness.run('set', 'a', 1);
      await harness.run('get', 'a');
      const { keyspaceHits, keyspaceMisses } = harness.node.dispatcher.statistics;
      expect([keyspaceHits, keyspaceMisses]).to.deep.equal([1, 1]);
    });
  });
}
