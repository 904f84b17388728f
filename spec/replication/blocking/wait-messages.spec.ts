import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import {
  decodeWaitJoin,
  decodeWakeup,
  decodeWakeupReply,
  encodeWaitJoin,
  encodeWakeup,
  encodeWakeupReply,
} from '../../../lib/replication/blocking/wait-messages.ts';
import { root } from '../../support/root.ts';
import { sampleJoins, sampleWakeupReplies, sampleWakeups } from './wait-samples.ts';

const unusedName = Buffer.from('\x0blist n1:300').toString('hex');

describe('messages about blocked clients', () => {
  const fixture: Record<'joins' | 'wakeups' | 'replies', readonly string[]> = JSON.parse(
    readFileSync(join(root, 'spec/fixtures/wait-messages-v1.json'), 'utf8'),
  );
  const toBytes = (texts: readonly string[]): Buffer[] =>
    texts.map((text) => Buffer.from(text, 'hex'));

  it('are encoded and decoded as in version 1', () => {
    // Version 0.3.0 fills in the unused name.
    const unnamed = fixture.joins.map((text) => text.replace(unusedName, '00'));
    expect(sampleJoins.map(encodeWaitJoin)).to.deep.equal(toBytes(unnamed));
    expect(sampleWakeups.map(encodeWakeup)).to.deep.equal(toBytes(fixture.wakeups));
    expect(sampleWakeupReplies.map(encodeWakeupReply)).to.deep.equal(toBytes(fixture.replies));
    const withKeyId = <T extends { recordKey: { id: string } }>(message: T): unknown => ({
      ...message,
      recordKey: message.recordKey.id,
    });
    expect(toBytes(fixture.joins).map(decodeWaitJoin).map(withKeyId)).to.deep.equal(
      sampleJoins.map(withKeyId),
    );
    expect(toBytes(fixture.wakeups).map(decodeWakeup).map(withKeyId)).to.deep.equal(
      sampleWakeups.map(withKeyId),
    );
    expect(toBytes(fixture.replies).map(decodeWakeupReply)).to.deep.equal(sampleWakeupReplies);
  });

  it('are rejected if their version or step is unknown', () => {
    const [body = Buffer.of()] = toBytes(fixture.joins);
    body[body.indexOf(':300') + 4] = 2;
    expect(() => decodeWaitJoin(body)).to.throw('unknown version 2');
    const [offer = Buffer.of()] = toBytes(fixture.wakeups);
    expect(() => decodeWakeup(Buffer.concat([offer.subarray(0, -2), Buffer.of(9, 0)]))).to.throw(
      'unknown step 9',
    );
  });
});
