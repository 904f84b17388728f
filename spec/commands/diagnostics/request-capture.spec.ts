import { expect } from 'chai';
import * as fc from 'fast-check';
import { RequestCapture } from '../../../lib/commands/diagnostics/request-capture.ts';

const argument = fc.uint8Array({ maxLength: 140 }).map((bytes) => Buffer.from(bytes));
const request = fc.array(argument, { minLength: 1, maxLength: 40 });

/** Reference implementation of Redis' SLOWLOG argument truncation. */
function truncate(args: readonly Buffer[]): readonly string[] {
  const shown = args.slice(0, args.length > 32 ? 31 : 32).map((arg) => {
    const rest = arg.length > 128 ? `... (${arg.length - 128} more bytes)` : '';
    return arg.toString('latin1', 0, 128) + rest;
  });
  const more = args.length - shown.length;
  return more > 0 ? [...shown, `... (${more} more arguments)`] : shown;
}

function texts(args: readonly Buffer[]): readonly string[] {
  return args.map((arg) => arg.toString('latin1'));
}

describe('request capture for SLOWLOG', () => {
  it('returns the arguments truncated as in Redis, whatever the order in which requests complete', async () => {
    const requests = fc.array(fc.tuple(request, fc.nat(400)), { maxLength: 600 });
    await fc.assert(
      fc.property(requests, (given) => {
        const captures = new RequestCapture();
        const open = given.map(([args, delay], index) => {
          const { page } = captures;
          const at = page.add(args);
          const expected = truncate(args);
          for (const arg of args) arg.fill(0);
          return { page, at, expected, until: index + delay };
        });
        for (const { page, at, expected } of open.sort((a, b) => a.until - b.until)) {
          expect(texts(page.read(at))).to.deep.equal(expected);
          page.release();
        }
      }),
      { numRuns: 20 },
    );
  });

  it('reuses a page only after all its captures are released', () => {
    const captures = new RequestCapture();
    const long = Array.from({ length: 31 }, () => Buffer.alloc(128, 'x'));
    const { page: first } = captures;
    const kept = first.add([Buffer.from('kept')]);
    for (let count = 0; count < 100; count += 1) {
      const { page } = captures;
      page.add(long);
      page.release();
    }
    expect(texts(first.read(kept))).to.deep.equal(['kept']);
    expect(captures.page).not.to.equal(first);
  });

  it('copies the arguments instead of retaining the request buffers', () => {
    const args = [Buffer.from('SET'), Buffer.from('key')];
    const shown = new RequestCapture().truncated(args);
    args[1]?.fill('x');
    expect(texts(shown)).to.deep.equal(['SET', 'key']);
  });
});
