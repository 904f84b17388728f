import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { MapReply, type Reply, SetReply } from '../../../lib/redis/resp/reply.ts';
import { FakeNode, toPlainReply } from '../../support/fake-node.ts';
import { root } from '../../support/root.ts';

const redisRows = readFileSync(join(root, 'spec/commands/server/redis-7-rows.txt'), 'utf8')
  .split('\n')
  .filter((line) => line !== '' && !line.startsWith('#'));

/** Formats a COMMAND INFO entry as a line of the fixture file. */
function rowText(fields: unknown): string {
  const [name, arity, flags, first, last, step, categories, tips, specs] = fields as unknown[];
  const sorted = (words: unknown): string => [...(words as string[])].sort().join(' ');
  const bare = (words: unknown): string => sorted(words).replaceAll('+', '');
  const spec = (given: unknown): string => {
    const found = given as {
      flags: string[];
      begin_search: { spec: { index?: number; keyword?: string; startfrom?: number } };
      find_keys: { type: string; spec: { lastkey: number; keystep: number } };
    };
    const { lastkey, keystep } = found.find_keys.spec;
    if (found.find_keys.type === 'keynum') {
      return `${bare(found.flags)} ${found.begin_search.spec.index} keynum`;
    }
    const { index, keyword, startfrom } = found.begin_search.spec;
    return `${bare(found.flags)} ${index ?? `${keyword}@${startfrom}`} ${lastkey} ${keystep}`;
  };
  return [
    name,
    arity,
    bare(flags),
    `${first} ${last} ${step}`,
    bare(categories),
    sorted(tips),
    (specs as unknown[]).map(spec).join(' / '),
  ]
    .join('; ')
    .trimEnd();
}

describe('COMMAND INFO', () => {
  const frame = new FakeNode();
  const session = frame.connect();
  for (const line of redisRows) {
    const [name = ''] = line.split(';');
    it(`describes ${name} exactly as Redis 7.0.15 does`, () => {
      const [row] = frame.runSync(session, `command info ${name}`) as unknown[];
      // WITHSCORE has changed the arity of these two.
      expect(rowText(row)).to.equal(line.replace(/^(z(?:rev)?rank); 3/, '$1; -3'));
    });
  }

  it('returns null for unknown commands', () => {
    expect(frame.runSync(session, 'command info nothing get|x')).to.deep.equal([null, null]);
  });

  it('lists subcommands under their parent by full name', () => {
    const [config] = frame.runSync(session, 'command info config') as unknown[][];
    const names = ((config?.[9] ?? []) as string[][]).map(([name]) => name);
    expect(names).to.include.members(['config|get', 'config|set']);
  });

  it('returns flags, categories and tips as sets in RESP3', () => {
    const [get] = frame.start(session, 'command info get') as Reply[][];
    expect(get?.[2]).to.be.instanceOf(SetReply);
    expect(get?.[6]).to.be.instanceOf(SetReply);
    expect(get?.[7]).to.be.instanceOf(SetReply);
  });

  it('describes every command when called without names', () => {
    const count = frame.runSync(session, 'command count');
    expect(frame.runSync(session, 'command')).to.have.length(Number(count));
    expect(frame.runSync(session, 'command info')).to.have.length(Number(count));
  });
});

describe('COMMAND', () => {
  const frame = new FakeNode();
  const session = frame.connect();

  it('GETKEYS finds the keys of a request', () => {
    const keys = (line: string): unknown => frame.runSync(session, `command getkeys ${line}`);
    expect(keys('get k')).to.deep.equal(['k']);
    expect(keys('mset a 1 b 2')).to.deep.equal(['a', 'b']);
    expect(keys('copy a b db 3')).to.deep.equal(['a', 'b']);
    expect(keys('object encoding k')).to.deep.equal(['k']);
    expect(keys('watch a b c')).to.deep.equal(['a', 'b', 'c']);
  });

  const errorCases = [
    ['command getkeys no such', '-ERR Invalid command specified'],
    ['command getkeys ping x', '-ERR The command has no key arguments'],
    ['command getkeys get a b', '-ERR Invalid number of arguments specified for command'],
    ['command list foo', '-ERR syntax error'],
    ['command list filterby pattern', '-ERR syntax error'],
    ['command list filterby foo x', '-ERR syntax error'],
  ] as const;
  for (const [line, text] of errorCases) {
    it(`rejects '${line}'`, () => {
      expect(frame.runSync(session, line)).to.equal(text);
    });
  }

  it('LIST filters by pattern, category and module', () => {
    const list = (filter: string): unknown => frame.runSync(session, `command list ${filter}`);
    expect(list('filterby pattern mset*')).to.deep.equal(['mset', 'msetnx', 'msetex']);
    expect(list('FILTERBY ACLCAT transaction')).to.have.members([
      'multi',
      'exec',
      'discard',
      'watch',
      'unwatch',
    ]);
    expect(list('filterby module x')).to.deep.equal([]);
    expect(list('filterby aclcat nothing')).to.deep.equal([]);
    expect(frame.runSync(session, 'command list')).to.include('get').and.include('config|get');
  });

  it('DOCS returns the fields that redis-cli needs for its hints', () => {
    const docs = frame.runSync(session, 'command docs ping no-such') as Record<string, unknown>;
    expect(docs).to.deep.equal({
      ping: {
        summary: 'Ping the server',
        since: '1.0.0',
        group: 'connection',
        complexity: 'O(1)',
        arguments: [{ name: 'message', type: 'string', flags: ['+optional'] }],
      },
    });
  });

  it('DOCS has an entry for every command and subcommand', () => {
    const reply = frame.start(session, 'command docs');
    expect(reply).to.be.instanceOf(MapReply);
    const docs = toPlainReply(reply as Reply) as Record<string, { subcommands?: object }>;
    expect(Object.keys(docs)).to.have.length(Number(frame.runSync(session, 'command count')));
    expect(docs['client']?.subcommands).to.have.property('client|list');
  });
});
