import { expect } from 'chai';
import * as fc from 'fast-check';
import { SourceError, SourceLink } from '../../../lib/server/live-import/source-link.ts';

/** Reads a full synchronization from `input`, which arrives `step` bytes at a time. */
async function synchronize(input: string, step: number) {
  let at = 0;
  const read = async () => {
    if (at >= input.length) throw new SourceError('end');
    at += step;
    return Buffer.from(input.slice(at - step, at), 'latin1');
  };
  const link = new SourceLink({ read, write() {}, close() {} }, 1);
  const result = { offset: -1, snapshot: '', stream: '', error: '' };
  try {
    await link.handshake({ user: '', password: '' });
    await link.requestStream(undefined);
    result.offset = (await link.readSyncReply(undefined)).offset;
    for await (const piece of link.readSnapshot()) result.snapshot += piece.toString('latin1');
    for (;;) result.stream += (await link.read()).toString('latin1');
  } catch (error) {
    if (!(error instanceof SourceError)) throw error;
    return { ...result, error: error.message };
  }
}

const bytes = fc
  .uint8Array({ maxLength: 100 })
  .map((array) => Buffer.from(array).toString('latin1'));
const steps = fc.integer({ min: 1, max: 200 });
const mark = '0123456789'.repeat(4);
const session = fc.tuple(bytes, bytes, fc.boolean()).map(([snapshot, stream, isDiskless]) => {
  const framed = isDiskless
    ? `$EOF:${mark}\r\n${snapshot}${mark}`
    : `$${snapshot.length}\r\n${snapshot}`;
  return {
    snapshot,
    stream,
    input: `+OK\r\n+OK\r\n\n\n+FULLRESYNC abc 42\r\n\n${framed}${stream}`,
  };
});

describe('SourceLink', () => {
  it('separates the snapshot from the stream however the input is split', () =>
    fc.assert(
      fc.property(session, steps, async ({ input, ...parts }, step) => {
        expect(await synchronize(input, step)).to.deep.equal({
          ...parts,
          offset: 42,
          error: 'end',
        });
      }),
    ));

  it('fails with a printable SourceError on corrupt input', () =>
    fc.assert(
      fc.property(
        session,
        fc.nat(80),
        fc.constantFrom('', '\n-', '\n$'),
        bytes,
        steps,
        async ({ input }, at, prefix, noise, step) => {
          const { error } = await synchronize(
            input.slice(0, at) + prefix + noise + input.slice(at + 1),
            step,
          );
          expect(error).to.match(/^[ -~]*$/);
        },
      ),
      { numRuns: 1000 },
    ));
});
