import { expect } from 'chai';
import { DiskRollbackDetector } from '../../../lib/cluster/membership/disk-rollback-detector.ts';

const peer = 'a';
const minuteMs = 60_000;

/** Simulates a process that syncs ten batches and sends one ping per second. */
function runProcess(
  detector: DiskRollbackDetector,
  nonce: number,
  opened: number,
  fromMs: number,
  forMs: number,
) {
  let synced = 0;
  for (let atMs = fromMs; atMs < fromMs + forMs; atMs += 1000) {
    expect(detector.accepts(peer, { nonce, opened, synced }, false, atMs)).to.equal(true);
    synced = opened + (atMs - fromMs) / 100;
  }
  return synced;
}

describe('DiskRollbackDetector', () => {
  it('accepts a restarted process that lost at most a few seconds of writes', () => {
    const detector = new DiskRollbackDetector();
    const last = runProcess(detector, 1, 0, 0, 5 * minuteMs);
    detector.onDisconnected(peer, 0);
    const next = runProcess(detector, 2, last, 6 * minuteMs, minuteMs);
    detector.onDisconnected(peer, 0);
    const lacking = { nonce: 3, opened: next - 50, synced: 0 };
    expect(detector.accepts(peer, lacking, false, 8 * minuteMs)).to.equal(true);
  });

  it('rejects a disk that was rolled back by minutes until the node rebuilds', () => {
    const detector = new DiskRollbackDetector();
    const last = runProcess(detector, 1, 0, 0, 10 * minuteMs);
    detector.onDisconnected(peer, 0);
    const old = { nonce: 2, opened: last / 2, synced: 0 };
    expect(detector.accepts(peer, old, false, 11 * minuteMs)).to.equal(false);
    expect(detector.accepts(peer, old, false, 11 * minuteMs)).to.equal(false);
    expect(detector.accepts(peer, old, true, 11 * minuteMs)).to.equal(true);
    expect(detector.accepts(peer, { ...old, synced: last / 2 + 1 }, false, 12 * minuteMs)).to.equal(
      true,
    );
  });

  it('rejects the same stale copy if it is restored again after a rebuild', () => {
    const detector = new DiskRollbackDetector();
    const opened = runProcess(detector, 1, 0, 0, 10 * minuteMs) / 2;
    detector.onDisconnected(peer, 0);
    detector.accepts(peer, { nonce: 2, opened, synced: 0 }, true, 11 * minuteMs);
    detector.accepts(peer, { nonce: 2, opened, synced: opened + 9 }, false, 11 * minuteMs + 100);
    detector.onDisconnected(peer, 0);
    const nowMs = 11 * minuteMs + 200;
    expect(detector.accepts(peer, { nonce: 3, opened, synced: 0 }, false, nowMs)).to.equal(false);
    const filled = { nonce: 4, opened: opened + 9, synced: 0 };
    expect(detector.accepts(peer, filled, false, nowMs)).to.equal(true);
  });

  it('treats the batches found at startup as durable once the process has synced', () => {
    for (const synced of [0, 1001]) {
      const detector = new DiskRollbackDetector();
      detector.accepts(peer, { nonce: 1, opened: 1000, synced: 0 }, false, 0);
      detector.accepts(peer, { nonce: 1, opened: 1000, synced }, false, 100);
      detector.onDisconnected(peer, 0);
      const next = { nonce: 2, opened: 900, synced: 0 };
      expect(detector.accepts(peer, next, false, 200)).to.equal(synced === 0);
    }
  });

  it('does not treat a ping sent before a disconnect as proof that the process is alive', () => {
    for (const [sentAfterMs, isAlive] of [
      [9 * minuteMs, false],
      [11 * minuteMs, true],
    ] as const) {
      const detector = new DiskRollbackDetector();
      const synced = runProcess(detector, 1, 0, 0, 9 * minuteMs);
      const nowMs = 12 * minuteMs;
      detector.onDisconnected(peer, 10 * minuteMs);
      detector.accepts(peer, { nonce: 1, opened: 0, synced }, false, nowMs, sentAfterMs);
      const old = { nonce: 2, opened: 10, synced: 0 };
      expect(detector.accepts(peer, old, false, nowMs)).to.equal(isAlive);
    }
  });

  it('does not report a rollback for a clone that runs alongside the original', () => {
    const detector = new DiskRollbackDetector();
    runProcess(detector, 1, 0, 0, 10 * minuteMs);
    const copy = { nonce: 2, opened: 10, synced: 0 };
    expect(detector.accepts(peer, copy, false, 10 * minuteMs)).to.equal(true);
    expect(
      detector.accepts(peer, { nonce: 1, opened: 0, synced: 6000 }, false, 10 * minuteMs),
    ).to.equal(true);
  });
});
