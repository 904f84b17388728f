import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { decodePlainValue } from '../../../../lib/base/plain-value.ts';
import {
  decodeLogOutcomes,
  decodeShippedLogs,
} from '../../../../lib/replication/pipeline/participant/participant-messages.ts';
import { root } from '../../../support/root.ts';

describe('the messages of a cross-group transaction', () => {
  const [request, response] = readFileSync(join(root, 'spec/fixtures/cross-group-v1'), 'utf8')
    .split('\n')
    .map((line) => Buffer.from(line, 'hex')) as [Buffer, Buffer];

  it('are read in version 1', () => {
    const { logs, ...header } = decodeShippedLogs(request);
    expect(header).to.deep.equal({
      leaseId: 7,
      transactionId: 9,
      nowMs: 1000,
      r: 2,
      isStrict: true,
    });
    const operations = logs.flatMap((log) => log.operations.map((one) => decodePlainValue(one)));
    expect(operations).to.deep.equal([['step', null, true, 0.5, [Buffer.from('word')]]]);
    const [outcome] = decodeLogOutcomes(response);
    const result = { bytes: Buffer.of(0), isError: false, isWrite: true, change: [null, 5000] };
    expect(outcome?.results).to.deep.equal([result]);
    expect(outcome?.rows.map(({ recordKey }) => recordKey.id)).to.deep.equal([
      logs[0]?.recordKey.id,
    ]);
  });

  it('are rejected in a later version', () => {
    expect(() => decodeShippedLogs(Buffer.from(request).fill(2, 0, 1))).to.throw('version 2');
  });
});
