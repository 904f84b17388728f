/**
 * Differential tests that compare this server's replies with those of redis-server byte for byte,
 * using scripted and random command sequences in RESP2 and RESP3. Each expected difference needs a
 * reason, and the test fails if the replies turn out to match.
 */

import { expect } from 'chai';
import * as fc from 'fast-check';
import { captureKeyEvents } from './key-events.ts';
import { useRing } from './ring-process.ts';
import { describeIfInstalled, type Reference, useReference, useServer } from './server-process.ts';
import { type Protocol, transcribe } from './transcript.ts';

export interface ComparedServers {
  /** Defaults to Redis 7.0. Any other is compared with `redis-version 7.4`. */
  readonly reference?: Reference;
  readonly nodes?: number;
}

export interface RedisComparison extends ComparedServers {
  /**
   * Scripts in the notation of `transcript.ts`. Each starts with an empty db 0 and new connections.
   */
  readonly scenarios: { readonly [title: string]: string };
  /** Generates random command sequences for which both servers should give identical replies. */
  readonly random?: fc.Arbitrary<readonly string[]>;
  /**
   * Maps a request, as written in a scenario, to the reason why its replies are expected to differ.
   */
  readonly knownDifferences?: ReadonlyMap<string, string>;
  /**
   * Keyspace notification classes to compare. Both servers must emit the same events in the same
   * order for each key.
   */
  readonly events?: string;
}

/** Sorts notifications by channel, because commands on different keys may be reordered. */
function sortByChannel(messages: readonly string[]): readonly string[] {
  const channelOf = (message: string): string => message.split('\r\n')[5] ?? '';
  return messages.toSorted((a, b) => channelOf(a).localeCompare(channelOf(b)));
}

const protocols: readonly Protocol[] = [2, 3];

/** `NODES=5 npx mocha FILE` runs the comparisons against one member of a ring of that size. */
export function useComparedServer(compared: ComparedServers = {}): () => { readonly port: number } {
  const { reference = 'redis-server', nodes = Number(process.env['NODES'] ?? 1) } = compared;
  const version = reference === 'redis-server' ? '7.0' : '7.4';
  const directives = ['--enable-debug-command', 'yes', '--redis-version', version];
  if (nodes === 1) return useServer(...directives);
  const ring = useRing({ nodes, directives });
  return () => ring().node(nodes - 1);
}

export function compareWithRedis(title: string, comparison: RedisComparison): void {
  const { scenarios, random, events, knownDifferences = new Map<string, string>() } = comparison;
  const reasonOf = (entry: string): string | undefined =>
    knownDifferences.get(entry.slice(0, entry.indexOf(' -> ')));
  const maskDifferences = (entries: readonly string[]): string[] =>
    entries.map((entry) => reasonOf(entry) ?? entry);

  const { reference = 'redis-server' } = comparison;
  describeIfInstalled(reference, `${title} compared with ${reference}`, () => {
    const server = useComparedServer(comparison);
    const redis = useReference(reference);
    beforeEach(async () => {
      for (const port of [redis().port, server().port]) await transcribe(port, 2, 'FLUSHALL');
    });

    for (const [name, script] of Object.entries(scenarios)) {
      for (const protocol of protocols) {
        it(`${name} (RESP${protocol})`, async () => {
          const theirs = await transcribe(redis().port, protocol, script);
          const ours = await transcribe(server().port, protocol, script);
          expect(maskDifferences(ours)).to.deep.equal(maskDifferences(theirs));
          for (const [index, entry] of ours.entries()) {
            if (reasonOf(entry) === undefined) continue;
            expect(entry, 'expected a known difference, but the replies match').to.not.equal(
              theirs[index],
            );
          }
        });
      }

      if (events === undefined) continue;
      it(`${name} (keyspace notifications)`, async () => {
        const theirs = await captureKeyEvents(redis().port, script, `K${events}`);
        const ours = await captureKeyEvents(server().port, script, `K${events}`);
        expect(sortByChannel(ours)).to.deep.equal(sortByChannel(theirs));
      });
    }

    if (random === undefined) return;
    it('gives the same replies as Redis to random command sequences', async () => {
      await fc.assert(
        fc.property(random, fc.constantFrom(...protocols), async (lines, protocol) => {
          const script = ['FLUSHALL', ...lines].join('\n');
          const theirs = await transcribe(redis().port, protocol, script);
          const ours = await transcribe(server().port, protocol, script);
          // The report of a failed property includes the message, but no diff.
          const at = ours.findIndex((entry, index) => entry !== theirs[index]);
          expect(ours, `${ours[at]} instead of ${theirs[at]}`).to.deep.equal(theirs);
        }),
        { numRuns: 150 },
      );
    });
  });
}
