import { expect } from 'chai';
import * as fc from 'fast-check';
import { formatLogLine, LineSplitter } from '../../../lib/server/local-ring/log-line.ts';

describe('local ring log formatting', () => {
  it('prints the time, level, node, message and fields of a log entry', () => {
    const entry = {
      level: 'notice',
      time: '2026-11-20T12:34:56.789Z',
      pid: 77,
      peer: 'n2',
      ms: 12,
      reason: 'wrong secret',
      names: ['a', 'b'],
      msg: 'refused a peer',
    };
    expect(formatLogLine('n1', JSON.stringify(entry))).to.equal(
      '12:34:56.789 notice  n1  refused a peer peer=n2 ms=12 reason="wrong secret" names=["a","b"]',
    );
  });

  it('prints non-JSON lines unchanged and aligned with the other columns', () => {
    for (const line of ['redynamo: the port is in use', '{broken', '']) {
      const formatted = formatLogLine('n1', line);
      expect(formatted.slice(21)).to.equal(`n1  ${line}`);
      expect(formatted.slice(0, 21).trim()).to.equal('');
    }
  });

  it('formats arbitrary field values on a single line', async () => {
    await fc.assert(
      fc.property(fc.dictionary(fc.string(), fc.jsonValue()), (entry) => {
        const formatted = formatLogLine('n1', JSON.stringify({ ...entry, msg: 'm' }));
        expect(formatted.includes('\n')).to.equal(/\n/.test(Object.keys(entry).join('')));
      }),
    );
  });

  it('reassembles lines regardless of chunk boundaries', async () => {
    const lines = fc.array(fc.string().map((text) => text.replaceAll('\n', ' ')));
    await fc.assert(
      fc.property(lines, fc.array(fc.nat()), (expected, cuts) => {
        const whole = expected.map((line) => `${line}\n`).join('');
        const found: string[] = [];
        const splitter = new LineSplitter((line) => found.push(line));
        const offsets = [0, ...cuts.map((cut) => cut % (whole.length + 1)), whole.length];
        offsets.sort((a, b) => a - b);
        for (const [index, offset] of offsets.entries()) {
          splitter.push(whole.slice(offsets[index - 1] ?? 0, offset));
        }
        splitter.finish();
        expect(found).to.deep.equal(expected);
      }),
    );
  });

  it('emits a final line that has no trailing newline', () => {
    const found: string[] = [];
    const splitter = new LineSplitter((line) => found.push(line));
    splitter.push('a\nb');
    splitter.finish();
    splitter.finish();
    expect(found).to.deep.equal(['a', 'b']);
  });
});
