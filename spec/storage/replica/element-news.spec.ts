import { expect } from 'chai';
import { ElementChangeLog } from '../../../lib/storage/replica/collections/element-change-log.ts';
import { VirtualTime } from '../../sim/virtual-time.ts';

const createLog = (): ElementChangeLog => new ElementChangeLog(new VirtualTime(1).random);

describe('ElementChangeLog', () => {
  it('returns the elements changed since a cursor, except those changed by the requester', () => {
    const log = createLog();
    const cursor = { a: log.cursorFor('key', 'a'), b: log.cursorFor('key', 'b') };
    log.changed('key', 'a', 'one');
    log.changed('key', 'b', 'two');
    log.changed('other', 'b', 'three');
    expect(log.since('key', 'a', cursor.a)).to.deep.equal({ isSame: false, elements: ['two'] });
    expect(log.since('key', 'b', cursor.b)).to.deep.equal({ isSame: false, elements: ['one'] });
    const later = log.cursorFor('key', 'a');
    expect(log.since('key', 'a', later)).to.deep.equal({ isSame: true, elements: [] });
    expect(log.since('key', 'a', cursor.a)?.elements, 'asked twice').to.deep.equal(['two']);
  });

  it('reports a change to the key itself without listing any elements', () => {
    const log = createLog();
    const cursor = log.cursorFor('key', 'a');
    log.changed('key', undefined);
    expect(log.since('key', 'a', cursor)).to.deep.equal({ isSame: false, elements: [] });
  });

  it('returns undefined for an unknown cursor or after the change log overflows', () => {
    const log = createLog();
    expect(log.since('key', 'a', 5)).to.equal(undefined);
    const cursor = log.cursorFor('key', 'a');
    for (let count = 0; count < 10_000; count += 1) log.changed('key', 'b', `${count}`);
    expect(log.since('key', 'a', cursor)).to.equal(undefined);
    expect(log.isIdle).to.equal(true);
  });

  it('never overflows the change log of a node that polls regularly', () => {
    const log = createLog();
    let cursor = log.cursorFor('key', 'a');
    for (let count = 0; count < 10_000; count += 1) {
      log.changed('key', 'b', `${count}`);
      if (count % 100 > 0) continue;
      expect(log.since('key', 'a', cursor)?.elements).to.include(`${count}`);
      cursor = log.cursorFor('key', 'a');
    }
  });
});
