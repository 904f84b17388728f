import { expect } from 'chai';
import * as fc from 'fast-check';
import { fromMapKey } from '../../../lib/base/bytes.ts';
import { encodeScore } from '../../../lib/model/collections/scores.ts';
import {
  addAmounts,
  amountBetween,
  counterType,
  formatAmount,
  parseAmount,
} from '../../../lib/model/counters/amounts.ts';
import { int64Max, int64Min } from '../../../lib/model/strings/integers.ts';

const { integer, float, score } = counterType;

describe('counter amounts', () => {
  it('reproduce any 64-bit integer from its difference to another', async () => {
    const int64 = fc.bigInt(int64Min, int64Max).map((value) => Buffer.from(`${value}`));
    await fc.assert(
      fc.property(int64, int64, (from, to) => {
        const sum = addAmounts(
          integer,
          parseAmount(integer, from) ?? 0,
          amountBetween(integer, from, to) ?? 0,
        );
        expect(`${formatAmount(integer, sum)}`).to.equal(`${to}`);
      }),
    );
  });

  it('add decimal text without rounding', () => {
    const sum = (...texts: string[]): string => {
      const amounts = texts.map((text) => parseAmount(float, Buffer.from(text)) ?? 0);
      return `${formatAmount(
        float,
        amounts.reduce((a, b) => addAmounts(float, a, b)),
      )}`;
    };
    expect(sum('0.1', '0.2')).to.equal('0.3');
    expect(sum('-0.75', '0.5')).to.equal('-0.25');
    expect(sum('1e20', '0x10', '.5')).to.equal('100000000000000000016.5');
  });

  it('do not exist for infinity or other text', () => {
    for (const text of ['inf', 'nan', '', ' 1', '1x'])
      expect(parseAmount(float, Buffer.from(text)), text).to.equal(undefined);
    expect(parseAmount(score, fromMapKey(encodeScore(Number.POSITIVE_INFINITY)))).to.equal(
      undefined,
    );
  });

  it('stay finite when scores overflow', () => {
    expect(addAmounts(score, Number.MAX_VALUE, Number.MAX_VALUE)).to.equal(Number.MAX_VALUE);
  });
});
