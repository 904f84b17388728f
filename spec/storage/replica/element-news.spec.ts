import { expect } from 'chai';
import { ElementChangeLog } from '../../../lib/storage/replica/collections/element-news.ts';
import { VirtualTime } from '../../sim/virtual-time.ts';

const fresh = (): ElementChangeLog => new ElementChangeLog(new VirtualTime(1).random);

describe('ElementChangeLog', () => {
  it('returns the elements changed since a cursor, except those changed by the requester', () => {
    const news = fresh();
    const told = { a: news.cursorFor('key', 'a'), b: news.cursorFor('key', 'b') };
    news.changed('key', 'a', 'one');
    news.changed('key', 'b', 'two');
    news.changed('other', 'b', 'three');
    expect(news.since('key', 'a', told.a)).to.deep.equal({ isSame: false, elements: ['two'] });
    expect(news.since('key', 'b', told.b)).to.deep.equal({ isSame: false, elements: ['one'] });
    const later = news.cursorFor('key', 'a');
    expect(news.since('key', 'a', later)).to.deep.equal({ isSame: true, elements: [] });
    expect(news.since('key', 'a', told.a)?.elements, 'asked twice').to.deep.equal(['two']);
  });

  it('reports a change to the key itself without listing any elements', () => {
    const news = fresh();
    const told = news.cursorFor('key', 'a');
    news.changed('key', undefined);
    expect(news.since('key', 'a', told)).to.deep.equal({ isSame: false, elements: [] });
  });

  it('returns undefined for an unknown cursor or after the change log overflows', () => {
    const news = fresh();
    expect(news.since('key', 'a', 5)).to.equal(undefined);
    const told = news.cursorFor('key', 'a');
    for (let count = 0; count < 10_000; count += 1) news.changed('key', 'b', `${count}`);
    expect(news.since('key', 'a', told)).to.equal(undefined);
    expect(news.isIdle).to.equal(true);
  });

  it('never overflows the change log of a node that polls regularly', () => {
    const news = fresh();
    let told = news.cursorFor('key', 'a');
    for (let count = 0; count < 10_000; count += 1) {
      news.changed('key', 'b', `${count}`);
      if (count % 100 > 0) continue;
      expect(news.since('key', 'a', told)?.elements).to.include(`${count}`);
      told = news.cursorFor('key', 'a');
    }
  });
});
