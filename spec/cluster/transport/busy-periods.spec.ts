import { expect } from 'chai';
import {
  BusyPeriods,
  estimateWorkMs,
  maxBusyMs,
} from '../../../lib/cluster/transport/busy-periods.ts';

describe('BusyPeriods', () => {
  it('announces only long work, and never more than the limit', () => {
    expect([1000, 100_000, 1e9].map((items) => estimateWorkMs(items))).to.deep.equal([
      0,
      5000,
      maxBusyMs,
    ]);
    expect(estimateWorkMs(1, 100e6)).to.equal(10_001);
  });

  it('excuses a stall only within the announced time', () => {
    const busy = new BusyPeriods();
    busy.addOwn(1000, 2000);
    expect(busy.unannouncedMs(990, 2900)).to.equal(10);
    expect(busy.unannouncedMs(100, 1500)).to.equal(900);
    expect(busy.unannouncedMs(1500, 3800)).to.equal(800);
    expect(busy.unannouncedMs(4000, 4700)).to.equal(700);
  });

  it('counts only the gap if work overruns one announcement and then makes another', () => {
    const busy = new BusyPeriods();
    busy.addOwn(1000, 2000);
    busy.addOwn(3100, 2000);
    expect(busy.unannouncedMs(990, 3200)).to.equal(100);
    busy.addOwn(6000, 2000);
    expect(busy.unannouncedMs(990, 6100)).to.equal(900);
    expect(busy.unannouncedMs(5800, 6100)).to.equal(200);
  });

  it('never understates a stall that precedes many announcements', () => {
    const busy = new BusyPeriods();
    for (let nowMs = 5000; nowMs < 50_000; nowMs += 1000) {
      busy.addOwn(nowMs, 990);
      expect(busy.unannouncedMs(0, nowMs)).to.be.at.least(5000);
    }
  });

  it('postpones deadlines by a bounded time, until the backlog has had time to clear', () => {
    const busy = new BusyPeriods();
    expect(busy.cutoffMs(50_000)).to.equal(50_000);
    busy.addPeer('a', 50_000, 1000);
    expect(busy.cutoffMs(52_500)).to.equal(52_500 - maxBusyMs);
    expect(busy.cutoffMs(53_000)).to.equal(53_000);
  });

  const isPostponed = (busy: BusyPeriods, times: readonly number[]) =>
    times.map((nowMs) => busy.cutoffMs(nowMs) < nowMs);

  it('gives the backlog half the time of work that several members did in turn', () => {
    const busy = new BusyPeriods();
    busy.addOwn(0, 6000);
    busy.addPeer('a', 5000, 4000);
    busy.addPeer('b', 10_000, 4000);
    expect(isPostponed(busy, [20_999, 21_000])).to.deep.equal([true, false]);
  });

  it('limits the time for the backlog, however long the work lasts', () => {
    const busy = new BusyPeriods();
    for (let nowMs = 0; nowMs < 600_000; nowMs += 1000) busy.addPeer('a', nowMs, 1000);
    expect(isPostponed(busy, [614_999, 615_000])).to.deep.equal([true, false]);
  });

  it('does not let occasional short work prolong the backlog of long work', () => {
    const busy = new BusyPeriods();
    busy.addPeer('a', 0, 20_000);
    busy.addPeer('a', 23_000, 500);
    expect(isPostponed(busy, [29_999, 30_000])).to.deep.equal([true, false]);
    busy.addPeer('a', 29_000, 500);
    expect(isPostponed(busy, [31_499, 31_500])).to.deep.equal([true, false]);
  });

  it('stops excusing a peer whose link is lost, or whose announcement exceeds the limit', () => {
    const busy = new BusyPeriods();
    busy.addPeer('a', 0, 2 ** 32 - 1);
    expect([maxBusyMs - 1, maxBusyMs].map((ms) => busy.isBusy('a', ms))).to.deep.equal([
      true,
      false,
    ]);
    busy.removePeer('a');
    expect(busy.isBusy('a', 1)).to.equal(false);
  });
});
