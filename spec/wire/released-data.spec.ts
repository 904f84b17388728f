/** Tests that this build reads all data in directories written by earlier releases. */
import { cpSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { type RedynamoNode, start } from '../../lib/index.ts';
import { RawClient } from '../support/raw-client.ts';
import { until } from '../support/ring-process.ts';
import { root } from '../support/root.ts';
import { createTempDirectory } from '../support/server-process.ts';

const fixtures = join(root, 'spec', 'fixtures');
const releases = readdirSync(fixtures, { withFileTypes: true }).filter((one) => one.isDirectory());

/**
 * Checks the string fixtures. `prefix` says whether their writer was then `stopped` or `killed`.
 */
async function expectStrings(client: RawClient, prefix: string): Promise<void> {
  const send = (...words: readonly (string | Buffer)[]) => client.command(...words);
  expect(await send('GET', `${prefix}:text`)).to.equal('a value');
  expect(await send('GET', `${prefix}:empty`)).to.equal('');
  expect(await send('GET', `${prefix}:long`)).to.equal('long '.repeat(2000));
  expect(await send('GET', `${prefix}:count`)).to.equal('42');
  expect(await send('GET', `${prefix}:expires`)).to.equal('in 2100');
  expect(await send('PEXPIRETIME', `${prefix}:expires`)).to.equal(4_102_444_800_000);
  expect(await send('EXISTS', `${prefix}:over`, `${prefix}:deleted`)).to.equal(0);
  expect(await send('STRLEN', Buffer.from([0x70, 0, 0xff, prefix.length]))).to.equal(4);
  const [context, values] = (await send('DYN.GET', `${prefix}:cart`)) as [string, string[]];
  expect(values).to.have.members(['milk,bread', 'milk,beer']);
  expect(await send('DYN.PUT', `${prefix}:cart`, context, 'all')).to.be.a('string');
  expect(await send('GET', `${prefix}:cart`)).to.equal('all');
  expect(await send('SELECT', '1')).to.equal('OK');
  expect(await send('GET', `${prefix}:text`)).to.equal('in database 1');
  expect(await send('SELECT', '0')).to.equal('OK');
}

/** Checks collections that store each element as a separate record. */
async function expectCollections(client: RawClient, prefix: string): Promise<void> {
  const send = (...words: readonly string[]) => client.command(...words);
  expect(await send('HGETALL', `${prefix}:hash`)).to.have.members(['milk', '1', 'eggs', '3']);
  expect(await send('SMEMBERS', `${prefix}:set`)).to.have.members(['a', 'b', 'c', '7']);
  const byScore = ['least', '-inf', 'one', '1', 'two', '2.5'];
  expect(await send('ZRANGE', `${prefix}:sorted`, '0', '-1', 'WITHSCORES')).to.deep.equal(byScore);
  expect(await send('LRANGE', `${prefix}:list`, '0', '-1')).to.deep.equal(['w', 'x', 'y', 'z']);
  expect(await send('XRANGE', `${prefix}:stream`, '-', '+')).to.deep.equal([
    ['1-1', ['f', 'v', 'g', 'w']],
    ['2-1', ['f', 'v2']],
  ]);
  expect(await send('XPENDING', `${prefix}:stream`, 'readers')).to.deep.equal([
    ...[1, '1-1', '1-1'],
    [['r1', '1']],
  ]);
  expect(await send('GET', `${prefix}:once`)).to.equal('string');
  expect(await send('PEXPIRETIME', `${prefix}:expires`)).to.equal(4_102_444_800_000);
  expect(await send('SMEMBERS', `${prefix}:deleted`)).to.deep.equal(['back']);
}

/** Checks collections that were stored as chunks and then had individual elements modified. */
async function expectChunks(client: RawClient, prefix: string): Promise<void> {
  const names = Array.from({ length: 1100 }, (_, at) => `m${at}`);
  const members = [...names.filter((name) => name !== 'm7'), 'more'];
  expect(await client.command('SMEMBERS', `${prefix}:set`)).to.have.members(members);
  const sorted = [...names.filter((name) => !['m0', 'm3'].includes(name)), 'm3'];
  expect(await client.command('ZRANGE', `${prefix}:sorted`, '0', '-1')).to.deep.equal(sorted);
}

/** Checks a set whose index lists a member that was removed. */
async function expectNoRemovedMembers(client: RawClient, prefix: string): Promise<void> {
  const names = Array.from({ length: 1001 }, (_, at) => `${at}`);
  const members = [...names.filter((name) => name !== '7'), 'kept'];
  expect(await client.command('SMEMBERS', `${prefix}:set`)).to.have.members(members);
}

/** Checks that popped elements whose delivery was never confirmed are requeued. */
async function expectUnackedPops(client: RawClient, prefix: string): Promise<void> {
  const [sorted, list] = [`${prefix}:sorted`, `${prefix}:list`];
  const areRequeued = async (): Promise<boolean> =>
    (await client.command('ZCARD', sorted)) === 1 && (await client.command('LLEN', list)) === 2;
  await until('the elements are requeued', areRequeued);
  expect(await client.command('ZSCORE', sorted, 'taken')).to.equal('2.5');
  expect(await client.command('LRANGE', list, '0', '-1')).to.deep.equal(['taken', 'left']);
}

async function expectLibraries(client: RawClient, prefix: string): Promise<void> {
  expect(await client.command('FCALL', `${prefix}_get`, '1', `${prefix}:text`)).to.equal('a value');
}

/** The check for each fixture folder. Unlisted folders contain strings. */
const contents: Readonly<Record<string, typeof expectStrings>> = {
  collections: expectCollections,
  crates: expectChunks,
  libraries: expectLibraries,
  'outdated-indexes': expectNoRemovedMembers,
  parcels: expectUnackedPops,
};
const keyCounts: Readonly<Record<string, number>> = {
  collections: 8,
  crates: 2,
  libraries: 1,
  'outdated-indexes': 1,
  parcels: 2,
};

describe('a data directory from an earlier release', () => {
  let node: RedynamoNode | undefined;

  afterEach(async () => {
    await node?.stop();
    node = undefined;
  });

  for (const { name } of releases) {
    for (const [end, prefixes] of [
      ['stopped', ['stopped']],
      ['killed', ['stopped', 'killed']],
    ] as const) {
      it(`opens without data loss: ${name}, ${end}`, async () => {
        const dir = createTempDirectory();
        cpSync(join(fixtures, name, end), dir, { recursive: true });
        node = await start({ port: 0, bind: '127.0.0.1', dir, 'request-timeout-ms': 250 });
        const client = await RawClient.connect(node.port);
        const expectAll = contents[name] ?? expectStrings;
        for (const prefix of prefixes) await expectAll(client, prefix);
        expect(await client.command('DBSIZE')).to.equal((keyCounts[name] ?? 7) * prefixes.length);
        expect(await client.command('INFO', 'dynamo')).to.match(/lost_records:0\r/);
        await client.close();
      });
    }
  }
});
