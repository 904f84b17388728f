import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import {
  decodeSlowRequests,
  decodeTraffic,
} from '../../../lib/server/activity/activity-messages.ts';
import { summarizeSlowLog } from '../../../lib/server/activity/local-activity.ts';
import { sampleSlowRequests, sampleTraffic } from '../../fuzz/activity-targets.ts';
import { root } from '../../support/root.ts';

function summarize(...words: readonly (string | Buffer)[]): string | undefined {
  const args = words.map((word) => Buffer.from(word));
  const entry = { id: 0, atSeconds: 0, durationUs: 0, args, address: '', name: '' };
  return summarizeSlowLog([entry])[0]?.command;
}

describe('activity reports', () => {
  it('decodes version 1 and rejects other versions', () => {
    const fixture = JSON.parse(readFileSync(join(root, 'spec/fixtures/activity-v1.json'), 'utf8'));
    expect(decodeTraffic(Buffer.from(fixture.traffic, 'hex'))).to.deep.equal(sampleTraffic);
    expect(decodeSlowRequests(Buffer.from(fixture.slowLog, 'hex'))).to.deep.equal(
      sampleSlowRequests,
    );
    for (const decode of [decodeTraffic, decodeSlowRequests]) {
      expect(() => decode(Buffer.of(2))).to.throw('unknown version 2');
    }
  });

  it('keeps text readable, and escapes binary data and invisible characters', () => {
    expect(summarize('DEL', 'café', 'a b', '', Buffer.of(255, 10), '\u202e')).to.equal(
      String.raw`DEL café "a b" "" "\xff\n" "\xe2\x80\xae"`,
    );
  });

  it('keeps both ends of a long command', () => {
    expect(summarize('SET', 'x'.repeat(5000), 'NX')).to.match(/^SET x{296} … x{297} NX$/);
  });
});
