/**
 * Fuzzes the data commands with requests generated from their syntax and compares the replies with
 * redis-server.
 */

import { expect } from 'chai';
import * as fc from 'fast-check';
import { useComparedServer } from '../support/compare-with-redis.ts';
import { describeIfInstalled, useReference } from '../support/server-process.ts';
import { type Protocol, transcribe } from '../support/transcript.ts';
import {
  createKeysScript,
  randomCommandsFromSyntax,
  randomNewerCommands,
  readAllKeysScript,
} from './syntax-fuzzer.ts';

/**
 * Request prefixes: each command is sent directly, or called from a script using RESP2 or RESP3.
 */
const callers = [
  '',
  'EVAL "return redis.pcall(unpack(ARGV))" 0 ',
  'EVAL "redis.setresp(3) return redis.pcall(unpack(ARGV))" 0 ',
];
/**
 * These commands validate their arguments before reading the key, whereas Redis checks the key
 * first.
 */
const readsArgumentsFirst = /^(EVAL ".*" 0 )?(GETEX|BITCOUNT|BITPOS|XGROUP) /;
const keyStateReply = / -> (\$-1|_|:0|:-1|-WRONGTYPE .*|-ERR The XGROUP .*)\\r\\n$/;

function isKnownDifference(theirs: string, ours: string): boolean {
  return readsArgumentsFirst.test(ours) && keyStateReply.test(theirs) && / -> -ERR /.test(ours);
}

const comparisons = [
  { reference: 'redis-server', commands: randomCommandsFromSyntax },
  { reference: 'redis-8', commands: randomNewerCommands },
] as const;

for (const { reference, commands } of comparisons)
  describeIfInstalled(reference, 'Requests generated from the command syntax', () => {
    const server = useComparedServer({ reference });
    const redis = useReference(reference);

    it(`produce the same replies and final data as on ${reference}`, async () => {
      const protocol = fc.constantFrom<Protocol>(2, 3);
      const caller = fc.constantFrom(...callers);
      await fc.assert(
        fc.property(commands, protocol, caller, async (lines, version, called) => {
          const requests = lines.map((line) => line.replace(/^@?/, (mark) => mark + called));
          const script = ['FLUSHALL', createKeysScript, ...requests, readAllKeysScript].join('\n');
          const theirs = await transcribe(redis().port, version, script);
          const ours = await transcribe(server().port, version, script);
          const normalized = ours.map((entry, at) => {
            const other = theirs[at] ?? '';
            return isKnownDifference(other, entry) ? other : entry;
          });
          expect(normalized).to.deep.equal(theirs);
        }),
        { numRuns: 60 },
      );
    });
  });
