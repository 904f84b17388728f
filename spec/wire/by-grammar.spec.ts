/**
 * Fuzzes the data commands with requests generated from their syntax and compares the replies with
 * redis-server.
 */
import { expect } from 'chai';
import fc from 'fast-check';
import { describeWith, useRedis, useServer } from '../support/server-process.ts';
import { type Protocol, transcribe } from '../support/transcript.ts';
import { allThatIsThere, grammarDialogue, oneOfEachType } from './by-grammar.ts';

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
const ofTheKey = / -> (\$-1|_|:0|:-1|-WRONGTYPE .*|-ERR The XGROUP .*)\\r\\n$/;

function isMeant(theirs: string, ours: string): boolean {
  return readsArgumentsFirst.test(ours) && ofTheKey.test(theirs) && / -> -ERR /.test(ours);
}

describeWith('redis-server', 'Requests generated from the command syntax', () => {
  const server = useServer();
  const redis = useRedis();

  it('produce the same replies and final data as on redis-server', async () => {
    const protocol = fc.constantFrom<Protocol>(2, 3);
    const caller = fc.constantFrom(...callers);
    await fc.assert(
      fc.asyncProperty(grammarDialogue, protocol, caller, async (lines, version, called) => {
        const requests = lines.map((line) => line.replace(/^@?/, (mark) => mark + called));
        const dialogue = ['FLUSHALL', oneOfEachType, ...requests, allThatIsThere].join('\n');
        const theirs = await transcribe(redis().port, version, dialogue);
        const ours = await transcribe(server().port, version, dialogue);
        const judged = ours.map((entry, at) => {
          const other = theirs[at] ?? '';
          return isMeant(other, entry) ? other : entry;
        });
        expect(judged).to.deep.equal(theirs);
      }),
      { numRuns: 60 },
    );
  });
});
