import { expect } from 'chai';
import { DiskRollbackDetector } from '../../../lib/cluster/membership/disk-memory.ts';

const peer = 'a';
const minuteMs = 60_000;

/** Simulates a process that syncs ten batches and sends one ping per second. */
function live(
  memory: DiskRollbackDetector,
  nonce: number,
  opened: number,
  fromMs: number,
  forMs: number,
) {
  let synced = 0;
  for (let atMs = fromMs; atMs < fromMs + forMs; atMs += 1000) {
    expect(memory.accepts(peer, { nonce, opened, synced }, false, atMs)).to.equal(true);
    synced = opened + (atMs - fromMs) / 100;
  }
  return synced;
}

describe('DiskRollbackDetector', () => {
  it('accepts a restarted process that lost at most a few seconds of writes', () => {
    const memory = new DiskRollbackDetector();
    const last = live(memory, 1, 0, 0, 5 * minuteMs);
    memory.onDisconnected(peer, 0);
    const next = live(memory, 2, last, 6 * minuteMs, minuteMs);
    memory.onDisconnected(peer, 0);
    const lacking = { nonce: 3, opened: next - 50, synced: 0 };
    expect(memory.accepts(peer, lacking, false, 8 * minuteMs)).to.equal(true);
  });

  it('rejects a disk that was rolled back by minutes until the node rebuilds', () => {
    const memory = new DiskRollbackDetector();
    const last = live(memory, 1, 0, 0, 10 * minuteMs);
    memory.onDisconnected(peer, 0);
    const old = { nonce: 2, opened: last / 2, synced: 0 };
    expect(memory.accepts(peer, old, false, 11 * minuteMs)).to.equal(false);
    expect(memory.accepts(peer, old, false, 11 * minuteMs)).to.equal(false);
    expect(memory.accepts(peer, old, true, 11 * minuteMs)).to.equal(true);
    expect(memory.accepts(peer, { ...old, synced: last / 2 + 1 }, false, 12 * minuteMs)).to.equal(
      true,
    );
  });

  it('rejects the same stale copy if it is restored again after a rebuild', () => {
    const memory = new DiskRollbackDetector();
    const opened = live(memory, 1, 0, 0, 10 * minuteMs) / 2;
    memory.onDisconnected(peer, 0);
    memory.accepts(peer, { nonce: 2, opened, synced: 0 }, true, 11 * minuteMs);
    memory.accepts(peer, { nonce: 2, opened, synced: opened + 9 }, false, 11 * minuteMs + 100);
    memory.onDisconnected(peer, 0);
    const nowMs = 11 * minuteMs + 200;
    expect(memory.accepts(peer, { nonce: 3, opened, synced: 0 }, false, nowMs)).to.equal(false);
    const filled = { nonce: 4, opened: opened + 9, synced: 0 };
    expect(memory.accepts(peer, filled, false, nowMs)).to.equal(true);
  });

  it('treats the batches found at startup as durable once the process has synced', () => {
    for (const synced of [0, 1001]) {
      const memory = new DiskRollbackDetector();
      memory.accepts(peer, { nonce: 1, opened: 1000, synced: 0 }, false, 0);
      memory.accepts(peer, { nonce: 1, opened: 1000, synced }, false, 100);
      memory.onDisconnected(peer, 0);
      const next = { nonce: 2, opened: 900, synced: 0 };
      expect(memory.accepts(peer, next, false, 200)).to.equal(synced === 0);
    }
  });

  it('does not treat a ping sent before a disconnect as proof that the process is alive', () => {
    for (const [sentAfterMs, lives] of [
      [9 * minuteMs, false],
      [11 * minuteMs, true],
    ] as const) {
      const memory = new DiskRollbackDetector();
      const synced = live(memory, 1, 0, 0, 9 * minuteMs);
      const nowMs = 12 * minuteMs;
      memory.onDisconnected(peer, 10 * minuteMs);
      memory.accepts(peer, { nonce: 1, opened: 0, synced }, false, nowMs, sentAfterMs);
      const old = { nonce: 2, opened: 10, synced: 0 };
      expect(memory.accepts(peer, old, false, nowMs)).to.equal(lives);
    }
  });

  it('does not report a rollback for a clone that runs alongside the original', () => {
    const memory = new DiskRollbackDetector();
    live(memory, 1, 0, 0, 10 * minuteMs);
    const copy = { nonce: 2, opened: 10, synced: 0 };
    expect(memory.accepts(peer, copy, false, 10 * minuteMs)).to.equal(true);
    expect(
      memory.accepts(peer, { nonce: 1, opened: 0, synced: 6000 }, false, 10 * minuteMs),
    ).to.equal(true);
  });
});
