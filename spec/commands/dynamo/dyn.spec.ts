import { expect } from 'chai';
import { commandTable } from '../../../lib/commands/dispatch/table.ts';
import type { Argument } from '../../support/command-harness.ts';
import { CommandHarness } from '../../support/command-harness.ts';

const syntax = '-ERR syntax error';
const badContext = /^-BADCONTEXT /;

for (const late of [false, true]) {
  describe(`DYN commands with a coordinator that replies ${late ? 'late' : 'at once'}`, () => {
    let harness: CommandHarness;

    beforeEach(() => {
      harness = new CommandHarness({ n: 3 });
      harness.coordinator.asyncReplies = late;
    });

    async function text(...args: readonly Argument[]): Promise<string> {
      return String(await harness.run(...args));
    }

    it('DYN.GET returns the context and every live sibling, newest first', async () => {
      await harness.run('dyn.put', 'cart', '', 'milk');
      await harness.run('dyn.put', 'cart', '', 'bread');
      const context = await text('dyn.context', 'get', 'cart');
      expect(await harness.run('dyn.get', 'cart')).to.deep.equal([context, ['bread', 'milk']]);
      expect(await harness.run('get', 'cart')).to.equal('bread');
    });

    it('DYN.GET returns an empty context for a key that was never written', () =>
      harness.expectReplies([
        ['dyn.get nothing', ['', []]],
        ['dyn.context get nothing', ''],
      ]));

    it('DYN.GET returns the context of the tombstone and no siblings for a deleted key', async () => {
      await harness.run('set', 'a', 1);
      await harness.run('del', 'a');
      const context = await text('dyn.context', 'get', 'a');
      expect(context).not.to.equal('');
      expect(await harness.run('dyn.get', 'a')).to.deep.equal([context, []]);
    });

    it('DYN.PUT replaces only the siblings that its context covers', async () => {
      const first = await text('dyn.put', 'cart', '', 'milk');
      const second = await text('dyn.put', 'cart', '', 'bread');
      await harness.run('dyn.put', 'cart', first, 'milk, eggs');
      const [context, siblings] = Object.values(Object(await harness.run('dyn.get', 'cart')));
      expect(siblings).to.deep.equal(['milk, eggs', 'bread']);
      expect(await harness.run('dyn.context', 'compare', second, String(context))).to.equal(
        'before',
      );
      await harness.run('dyn.put', 'cart', String(context), 'all');
      expect(await harness.run('dyn.get', 'cart')).to.have.deep.property('1', ['all']);
    });

    it('DYN.DEL removes only the siblings that its context covers', async () => {
      const first = await text('dyn.put', 'cart', '', 'milk');
      await harness.run('dyn.put', 'cart', '', 'bread');
      await harness.run('dyn.del', 'cart', first);
      expect(await harness.run('dyn.get', 'cart')).to.have.deep.property('1', ['bread']);
      await harness.run('dyn.del', 'cart', '');
      expect(await harness.run('dyn.get', 'cart')).to.have.deep.property('1', ['bread']);
    });

    it('DYN.PUT accepts and validates an expiry option', async () => {
      await harness.run('dyn.put', 'a', '', 1, 'px', 700);
      expect(await harness.run('pttl', 'a')).to.equal(700);
      await harness.expectReplies([
        ['dyn.put a "" 1 ex 0', "-ERR invalid expire time in 'dyn.put' command"],
        ['dyn.put a "" 1 ex 1 px 1', syntax],
        ['dyn.put a "" 1 keepttl', syntax],
      ]);
    });

    it('rejects a corrupt context, or the context of another key, without writing', async () => {
      const context = await text('dyn.put', 'a', '', 1);
      const other = await text('dyn.put', 'b', '', 1);
      const damaged = `${context.slice(0, -1)}${context.endsWith('A') ? 'B' : 'A'}`;
      for (const wrong of [other, damaged, 'x', 'not a context']) {
        expect(await harness.run('dyn.put', 'a', wrong, 2), wrong).to.match(badContext);
        expect(await harness.run('dyn.del', 'a', wrong), wrong).to.match(badContext);
      }
      expect(await harness.run('dyn.get', 'a')).to.deep.equal([context, ['1']]);
      expect(await harness.run('dyn.context', 'merge', context, other)).to.match(badContext);
      expect(await harness.run('dyn.context', 'compare', context, other)).to.match(badContext);
      expect(await harness.run('dyn.context', 'describe', damaged)).to.match(badContext);
    });

    it('DYN.CONTEXT merges, compares and describes contexts', async () => {
      const first = await text('dyn.put', 'a', '', 1);
      const second = await text('dyn.put', 'a', first, 2);
      const compared: readonly (readonly [string, string, string])[] = [
        [first, first, 'equal'],
        [first, second, 'before'],
        [second, first, 'after'],
        ['', first, 'before'],
        ['', '', 'equal'],
      ];
      for (const [a, b, expected] of compared) {
        expect(await harness.run('dyn.context', 'compare', a, b)).to.equal(expected);
      }
      expect(await harness.run('dyn.context', 'merge', first, second)).to.equal(second);
      expect(await harness.run('dyn.context', 'merge', '', first)).to.equal(first);
      expect(await harness.run('dyn.context', 'merge', '', '')).to.equal('');
      const [write] = Object.values(Object(await harness.run('dyn.context', 'describe', first)));
      expect(write).to.have.property('1', harness.nowMs);
      expect(write)
        .to.have.property('0')
        .that.matches(/^[0-9a-f]{12}$/);
      expect(await harness.run('dyn.context', 'describe', '')).to.deep.equal([]);
    });

    it('DYN.QUORUM sets R and W for all later commands on the connection', async () => {
      await harness.expectReplies([
        ['dyn.quorum', { r: 2, w: 2, n: 3 }],
        ['dyn.quorum r 1 w 3', { r: 1, w: 3, n: 3 }],
        ['dyn.quorum W 1', { r: 1, w: 1, n: 3 }],
        ['dyn.quorum r 0', '-ERR R must be between 1 and 3'],
        ['dyn.quorum w 4', '-ERR W must be between 1 and 3'],
        ['dyn.quorum w x', '-ERR W must be between 1 and 3'],
        ['dyn.quorum n 3', syntax],
        ['dyn.quorum r', syntax],
        ['dyn.get a r 4', '-ERR R must be between 1 and 3'],
        ['dyn.del a "" w 4', '-ERR W must be between 1 and 3'],
      ]);
      const { recordedOptions } = harness.coordinator;
      recordedOptions.length = 0;
      for (const line of ['get a', 'mget a', 'dyn.get a', 'dyn.context get a', 'ttl a']) {
        await harness.run(...line.split(' '));
      }
      expect(recordedOptions.map(({ r }) => r)).to.deep.equal([1, 1, 1, 1, 1]);
      recordedOptions.length = 0;
      for (const line of ['set a 1', 'incr a', 'expire a 9', 'getdel a', 'dyn.put a  1']) {
        await harness.run(...line.split(' '));
      }
      await harness.run('dyn.put', 'a', '', 1, 'w', 3);
      expect(recordedOptions.map(({ w }) => w)).to.deep.equal([1, 1, 1, 1, 1, 3]);
    });

    it('DYN.RING STATUS reports the current state of each member', async () => {
      const member = {
        id: '2'.repeat(40),
        name: 'n2',
        host: '127.0.0.1',
        port: 7002,
        peerPort: 17_002,
        zone: '',
        weight: 1,
        partitions: 1024,
        first: 341,
        pending: 0,
      };
      for (const state of ['up', 'suspect', 'down'] as const) {
        harness.node.ring = { ...harness.node.ring, members: [{ ...member, state }] };
        const { peerPort, ...shown } = member;
        expect(await harness.run('dyn.ring', 'status')).to.deep.equal({
          version: 1,
          transition: 0,
          members: [{ ...shown, 'peer-port': peerPort, state }],
        });
      }
    });

    it('DYN.EXPLAIN reports the slot, partition, owners and hints of a key', async () => {
      await harness.run('set', 'foo', 1);
      expect(await harness.run('dyn.explain', 'foo')).to.deep.equal({
        slot: 12182,
        partition: 761,
        layout: 1,
        owners: [{ node: 'n1', state: 'up', version: null, siblings: 1 }],
        hints: [['n2', 'n3', 'courtesy']],
      });
    });
  });
}

describe('DYN.HELP', () => {
  it('lists every DYN command and subcommand in the command table', async () => {
    const help = Object.values(Object(await new CommandHarness().run('dyn.help'))).join('\n');
    const dynRows = commandTable.filter(({ group }) => group === 'dynamo');
    for (const row of dynRows) {
      for (const { name } of row.subcommands ?? []) {
        expect(help).to.include(`+${row.name} ${name}`.toUpperCase());
      }
      expect(help).to.include(row.name.toUpperCase());
    }
  });
});
