import { expect } from 'chai';
import { ElementNews } from '../../../lib/storage/replica/collections/element-news.ts';
import { VirtualTime } from '../../sim/virtual-time.ts';

const fresh = (): ElementNews => new ElementNews(new VirtualTime(1).random);

describe('the news of a key and its elements', () => {
  it('are what has changed since a member was told, but by that member', () => {
    const news = fresh();
    const told = { a: news.begin('key', 'a'), b: news.begin('key', 'b') };
    news.changed('key', 'a', 'one');
    news.changed('key', 'b', 'two');
    news.changed('other', 'b', 'three');
    expect(news.since('key', 'a', told.a)).to.deep.equal({ isSame: false, elements: ['two'] });
    expect(news.since('key', 'b', told.b)).to.deep.equal({ isSame: false, elements: ['one'] });
    const later = news.begin('key', 'a');
    expect(news.since('key', 'a', later)).to.deep.equal({ isSame: true, elements: [] });
    expect(news.since('key', 'a', told.a)?.elements, 'asked twice').to.deep.equal(['two']);
  });

  it('tell of a change of the key itself, which is no element', () => {
    const news = fresh();
    const told = news.begin('key', 'a');
    news.changed('key', undefined);
    expect(news.since('key', 'a', told)).to.deep.equal({ isSame: false, elements: [] });
  });

  it('are not known to one that was never told, nor after very many changes', () => {
    const news = fresh();
    expect(news.since('key', 'a', 5)).to.equal(undefined);
    const told = news.begin('key', 'a');
    for (let count = 0; count < 10_000; count += 1) news.changed('key', 'b', `${count}`);
    expect(news.since('key', 'a', told)).to.equal(undefined);
    expect(news.isIdle).to.equal(true);
  });

  it('never run out for one that asks now and then', () => {
    const news = fresh();
    let told = news.begin('key', 'a');
    for (let count = 0; count < 10_000; count += 1) {
      news.changed('key', 'b', `${count}`);
      if (count % 100 > 0) continue;
      expect(news.since('key', 'a', told)?.elements).to.include(`${count}`);
      told = news.begin('key', 'a');
    }
  });
});
