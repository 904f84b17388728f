/**
 * Differential tests: the same requests go to redis-server 7 and to Redynamo, and the replies are
 * compared byte for byte in RESP2 and RESP3. Known differences are listed with their reasons in
 * `known-differences.ts`, and a test fails if one of them no longer differs.
 */

import { expect } from 'chai';
import * as fc from 'fast-check';
import { useComparedServer } from '../support/compare-with-redis.ts';
import { RawClient } from '../support/raw-client.ts';
import { describeIfInstalled, useRedis } from '../support/server-process.ts';
import { type Protocol, transcribe } from '../support/transcript.ts';
import { knownDifferences } from './known-differences.ts';
import { randomCommands } from './random-commands.ts';
import { rawProtocolInputs, scenarios } from './scenarios.ts';

describeIfInstalled('redis-server', 'Redynamo compared with redis-server', () => {
  const server = useComparedServer();
  const redis = useRedis();
  beforeEach(async () => {
    for (const port of [redis().port, server().port]) await transcribe(port, 2, 'FLUSHALL');
  });

  for (const protocol of [2, 3] satisfies Protocol[]) {
    describe(`returns byte-identical replies in RESP${protocol}`, () => {
      for (const [title, script] of Object.entries(scenarios)) {
        it(title, async () => {
          const theirs = await transcribe(redis().port, protocol, script);
          const ours = await transcribe(server().port, protocol, script);
          expect(maskDifferences(ours)).to.deep.equal(maskDifferences(theirs));
          for (const [index, entry] of ours.entries()) {
            if (reasonOf(entry))
              expect(entry, 'expected a known difference, but the replies match').to.not.equal(
                theirs[index],
              );
          }
        });
      }
    });
  }

  describe('handles raw protocol input identically', () => {
    for (const [title, input] of Object.entries(rawProtocolInputs)) {
      it(title, async () => {
        const theirs = await sendRaw(redis().port, input);
        expect(await sendRaw(server().port, input)).to.equal(theirs);
      });
    }
  });

  it('reports the INFO fields and values that client libraries depend on', async () => {
    const theirs = await infoOf(redis().port);
    const ours = await infoOf(server().port);
    for (const field of infoFields.split(/\s+/)) expect(ours.has(field), field).to.equal(true);
    for (const field of infoValues.split(/\s+/)) {
      expect(ours.get(field), field).to.equal(theirs.get(field));
    }
    expect(ours.get('run_id')).to.match(/^[0-9a-f]{40}$/);
  });

  it('gives the same replies as Redis to random command sequences', async () => {
    await fc.assert(
      fc.property(randomCommands, fc.constantFrom<Protocol>(2, 3), async (lines, protocol) => {
        const script = ['FLUSHALL', ...lines].join('\n');
        const theirs = await transcribe(redis().port, protocol, script);
        expect(await transcribe(server().port, protocol, script)).to.deep.equal(theirs);
      }),
      { numRuns: 150 },
    );
  });
});

const infoValues =
  'redis_version redis_mode arch_bits maxclients loading role connected_slaves cluster_enabled ' +
  'maxmemory maxmemory_policy rdb_bgsave_in_progress blocked_clients evicted_keys';
const infoFields =
  'os process_id run_id tcp_port uptime_in_seconds connected_clients used_memory ' +
  'used_memory_human aof_enabled total_connections_received total_commands_processed ' +
  'instantaneous_ops_per_sec keyspace_hits keyspace_misses expired_keys total_error_replies ' +
  'master_replid master_repl_offset rdb_last_save_time storage_state ring_version';

async function infoOf(port: number): Promise<Map<string, string>> {
  const client = await RawClient.connect(port);
  const text = String(await client.command('INFO', 'everything'));
  await client.close();
  const lines = text.split('\r\n').filter((line) => line.includes(':'));
  return new Map(lines.map((line) => [line.split(':', 1)[0] ?? '', line.replace(/^.*?:/, '')]));
}

function reasonOf(entry: string): string | undefined {
  return knownDifferences.get(entry.slice(0, entry.indexOf(' -> ')));
}

function maskDifferences(entries: readonly string[]): string[] {
  return entries.map((entry) => reasonOf(entry) ?? entry);
}

async function sendRaw(port: number, input: string): Promise<string> {
  const client = await RawClient.connect(port, { undecoded: true });
  client.send(Buffer.from(input, 'latin1'));
  client.end();
  return (await client.readUntilClosed()).toString('latin1');
}
