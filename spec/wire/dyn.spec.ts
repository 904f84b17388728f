/**
 * End-to-end tests of the DYN commands: causal contexts, siblings and automatic context tracking.
 */
import { expect } from 'chai';
import { RawClient, type RawReply } from '../support/raw-client.ts';
import { useServer } from '../support/server-process.ts';

describe('DYN commands on a real server', () => {
  const server = useServer();
  let client: RawClient;
  beforeEach(async () => {
    client = await RawClient.connect(server().port);
    await client.command('FLUSHALL');
  });
  afterEach(() => client.close());

  async function siblingsOf(key: string): Promise<{ context: string; siblings: RawReply }> {
    const reply = await client.command('DYN.GET', key);
    if (!Array.isArray(reply)) throw new Error(`DYN.GET answered ${reply}`);
    const [context, siblings = null] = reply;
    return { context: String(context), siblings };
  }

  it('two writes with the same context create siblings, and a write that saw both resolves them', async () => {
    await client.command('SET', 'a', '1');
    const { context, siblings } = await siblingsOf('a');
    expect(siblings).to.deep.equal(['1']);
    await client.command('DYN.PUT', 'a', context, 'left');
    await client.command('DYN.PUT', 'a', context, 'right');
    expect(await client.command('GET', 'a')).to.equal('right');
    const both = await siblingsOf('a');
    expect(both.siblings).to.deep.equal(['right', 'left']);
    await client.command('DYN.PUT', 'a', both.context, 'left+right');
    expect((await siblingsOf('a')).siblings).to.deep.equal(['left+right']);
  });

  it('SET replaces all siblings, while DYN.DEL removes only those covered by its context', async () => {
    await client.command('DYN.PUT', 'a', '', 'one');
    const { context } = await siblingsOf('a');
    await client.command('DYN.PUT', 'a', '', 'two');
    await client.command('DYN.DEL', 'a', context);
    expect((await siblingsOf('a')).siblings).to.deep.equal(['two']);
    await client.command('DYN.PUT', 'a', '', 'three');
    await client.command('SET', 'a', 'plain');
    expect((await siblingsOf('a')).siblings).to.deep.equal(['plain']);
  });

  it('DYN.PUT rejects a corrupted context, or one from another key or database, without writing', async () => {
    await client.command('SET', 'a', '1');
    await client.command('SET', 'b', '2');
    const { context } = await siblingsOf('a');
    const otherKeyContext = (await siblingsOf('b')).context;
    const corrupted = Array.from({ length: context.length }, (_, at) => {
      const other = context[at] === 'A' ? 'B' : 'A';
      return `${context.slice(0, at)}${other}${context.slice(at + 1)}`;
    });
    for (const wrong of [otherKeyContext, 'x', context.slice(1), `${context}A`, ...corrupted]) {
      const reply = await client.command('DYN.PUT', 'a', wrong, 'bad');
      expect(reply, wrong).to.be.an('error');
      expect(`${reply}`).to.match(/^(ReplyError|Error): BADCONTEXT /);
    }
    await client.command('SELECT', '1');
    expect(`${await client.command('DYN.PUT', 'a', context, 'bad')}`).to.match(/BADCONTEXT/);
    await client.command('SELECT', '0');
    expect(await siblingsOf('a')).to.deep.equal({ context, siblings: ['1'] });
  });

  it('DYN.CONTEXT compares and merges causal contexts', async () => {
    const old = (await siblingsOf('a')).context;
    await client.command('SET', 'a', '1');
    const { context } = await siblingsOf('a');
    expect(await client.command('DYN.CONTEXT', 'COMPARE', old, context)).to.equal('before');
    expect(await client.command('DYN.CONTEXT', 'COMPARE', context, old)).to.equal('after');
    expect(await client.command('DYN.CONTEXT', 'MERGE', old, context)).to.equal(context);
    expect(await client.command('DYN.CONTEXT', 'COMPARE', context, context)).to.equal('equal');
  });

  it('DYN.CONTEXT TRACK turns concurrent plain SETs into siblings', async () => {
    await client.command('SET', 'cart', 'empty');
    const others = [
      await RawClient.connect(server().port),
      await RawClient.connect(server().port),
    ] as const;
    for (const other of others) {
      expect(await other.command('DYN.CONTEXT', 'TRACK', 'ON')).to.equal('OK');
      expect(await other.command('GET', 'cart')).to.equal('empty');
    }
    await others[0].command('SET', 'cart', 'milk');
    await others[1].command('SET', 'cart', 'bread');
    expect((await siblingsOf('cart')).siblings).to.deep.equal(['bread', 'milk']);
    expect(await others[0].command('GET', 'cart')).to.equal('bread');
    await others[0].command('SET', 'cart', 'milk,bread');
    expect((await siblingsOf('cart')).siblings).to.deep.equal(['milk,bread']);
    for (const other of others) await other.close();
  });

  it('DYN.PUT rejects a sibling beyond sibling-limit but accepts a write that resolves them', async () => {
    await client.command('CONFIG', 'SET', 'sibling-limit', '3');
    for (const value of ['1', '2', '3']) await client.command('DYN.PUT', 's', '', value);
    const refusal = await client.command('DYN.PUT', 's', '', '4');
    expect(refusal).to.be.an('error');
    expect(`${refusal}`).to.match(/TOOMANYSIBLINGS /);
    const { context, siblings } = await siblingsOf('s');
    expect(siblings).to.deep.equal(['3', '2', '1']);
    expect(await client.command('DYN.PUT', 's', context, '4')).to.be.a('string');
    await client.command('CONFIG', 'SET', 'sibling-limit', '100');
  });

  it('a single node reports its ring status, key owners and quorum', async () => {
    expect(await client.command('DYN.QUORUM')).to.deep.equal(['r', 1, 'w', 1, 'n', 1]);
    const status = await client.command('DYN.RING', 'STATUS');
    expect(JSON.stringify(status)).to.match(/"version",1,"transition",0,"members"/);
    const owners = await client.command('DYN.RING', 'OWNERS', 'a');
    expect(owners).to.be.an('array').with.length(1);
    const explained = await client.command('DYN.EXPLAIN', 'foo');
    expect(JSON.stringify(explained)).to.match(
      /^\["slot",12182,"partition",761,"layout",1,"owners"/,
    );
    expect(await client.command('INFO', 'dynamo')).to.match(/^# Dynamo\r\n(?:.*\r\n)*node_id:/i);
  });

  it('DYN.GET FIELD returns values without a context, including in MULTI and scripts', async () => {
    await client.command('HSET', 'a', 'f', '1');
    const lookup = ['DYN.GET', 'a', 'FIELD', 'f'];
    expect(await client.command(...lookup)).to.deep.equal([null, ['1']]);
    await client.command('MULTI');
    await client.command('HSET', 'a', 'f', '2');
    await client.command(...lookup);
    await client.command('DYN.EXPLAIN', 'a', 'FIELD', 'f');
    const [, shown, explained] = (await client.command('EXEC')) as RawReply[];
    expect(shown).to.deep.equal([null, ['2']]);
    expect(JSON.stringify(explained)).to.match(/"siblings",1\]\],"hints",\[\]\]$/);
    const script = "return redis.call('DYN.GET', KEYS[1], 'FIELD', 'f')[2]";
    expect(await client.command('EVAL', script, '1', 'a')).to.deep.equal(['2']);
  });

  it('collections reject DYN.GET and DYN.PUT, and their DYN.VERSION changes with every update', async () => {
    await client.command('SET', 'a', '1');
    const { context } = await siblingsOf('a');
    const versions = new Set([await client.command('DYN.VERSION', 'a')]);
    await client.command('DEL', 'a');
    await client.command('HSET', 'a', 'f', '1');
    for (const request of [
      ['DYN.GET', 'a'],
      ['DYN.PUT', 'a', context, '2'],
    ]) {
      const refused = await client.command(...request).catch((error: Error) => error);
      expect(String(refused)).to.include('WRONGTYPE the key holds a collection');
    }
    await client.command('DYN.DEL', 'a', context);
    expect(await client.command('HGET', 'a', 'f')).to.equal('1');
    versions.add(await client.command('DYN.VERSION', 'a'));
    expect(await client.command('DYN.VERSION', 'a')).to.equal([...versions].at(-1));
    for (const request of [
      ['HSET', 'a', 'f', '1'],
      ['HDEL', 'a', 'f'],
      ['HSET', 'a', 'g', '1'],
      ['EXPIRE', 'a', '1000'],
    ]) {
      await client.command(...request);
      versions.add(await client.command('DYN.VERSION', 'a'));
    }
    expect(versions.size).to.equal(6);
  });

  it('context tracking covers the writes made by scripts on the same connection', async () => {
    const incr = "return redis.call('INCR', KEYS[1])";
    await client.command('DYN.CONTEXT', 'TRACK', 'ON');
    await client.command('SET', 'count', '1');
    await client.command('EVAL', incr, '1', 'count');
    await client.command('SET', 'count', '5');
    expect((await siblingsOf('count')).siblings).to.deep.equal(['5']);
    await client.command('EVAL', incr, '1', 'count');
    expect(await client.command('DEL', 'count')).to.equal(1);
    expect(await client.command('EXISTS', 'count')).to.equal(0);
  });

  it('context tracking ignores the reads of an aborted script', async () => {
    await client.command('DYN.CONTEXT', 'TRACK', 'ON');
    await client.command('SET', 'note', 'mine');
    await client.command('DYN.PUT', 'note', '', 'other');
    const tooLong = "redis.call('GET', KEYS[1]) return string.rep('x', 1e10)";
    await client.command('MULTI');
    await client.command('EVAL', tooLong, '1', 'note');
    expect(await client.command('EXEC'))
      .to.have.nested.property('[0]')
      .that.is.an('error');
    await client.command('SET', 'note', 'mine again');
    expect((await siblingsOf('note')).siblings).to.deep.equal(['mine again', 'other']);
  });

  it('a connection with context tracking can overwrite and delete collections', async () => {
    await client.command('DYN.CONTEXT', 'TRACK', 'ON');
    await client.command('SET', 'a', '1');
    await client.command('DEL', 'a');
    await client.command('HSET', 'a', 'f', '1');
    expect(await client.command('DEL', 'a')).to.equal(1);
    expect(await client.command('EXISTS', 'a')).to.equal(0);
    await client.command('SET', 'b', '1');
    await client.command('DEL', 'b');
    await client.command('HSET', 'b', 'f', '1');
    await client.command('SET', 'b', '2');
    expect(await client.command('GET', 'b')).to.equal('2');
    expect(await client.command('HGET', 'c', 'f')).to.equal(null);
  });
});
