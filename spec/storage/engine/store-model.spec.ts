/**
 * Model-based test with random writes, syncs, failed batches, full disks, crashes and power
 * failures. The model records each key's full write history. After every restart, a key must hold
 * its last durable value or a later one that was not rejected, and an undamaged disk must pass the
 * integrity check.
 */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { StoreError } from '../../../lib/base/errors.ts';
import type { Appendfsync } from '../../../lib/storage/engine/group-commit.ts';
import { testDataKey } from '../../contract/store-contract.ts';
import { StoreHarness } from './store-harness.ts';

interface Written {
  readonly value: string | undefined;
  /** A write is 'sent' until the store replies. A 'refused' write was definitely not applied. */
  state: 'sent' | 'acknowledged' | 'durable' | 'unknown' | 'refused';
}

const keysCount = 6;

class Model {
  readonly harness: StoreHarness;
  readonly #mode: Appendfsync;
  readonly #written = Array.from({ length: keysCount }, (): Written[] => [
    { value: undefined, state: 'durable' },
  ]);
  #count = 0;
  #stale = true;
  /** True after a power failure, which may lose writes that were acknowledged but not synced. */
  #mayLoseUnsynced = false;
  powerCut = false;

  constructor(seed: number, mode: Appendfsync, bufferBytes?: number) {
    this.#mode = mode;
    this.harness = new StoreHarness(seed, {
      appendfsync: mode,
      ballastBytes: 1000,
      // These small limits make the engine reopen frequently.
      buffered:
        bufferBytes === undefined
          ? undefined
          : { bufferBytes, maxManifestBytes: 500, checkIntervalMs: 3 },
      onFence: () => {
        this.#stale = true;
      },
      // Rows read while fenced may be stale, because the failed batch may turn out to have been
      // applied.
      onReopened: () => {
        this.#stale = true;
      },
    });
  }

  below(count: number): number {
    return this.harness.time.random.below(count);
  }

  async start(): Promise<void> {
    const report = await this.harness.start();
    const mayLose = this.powerCut && this.#mode !== 'always';
    if (!mayLose) expect(report.problems).to.deep.equal([]);
    this.powerCut = false;
    for (let key = 0; key < keysCount; key += 1) {
      this.#checkRecovered(key, await this.harness.read(`k${key}`));
    }
    this.#stale = true;
    await this.#load();
    if (this.below(2) === 0 && !mayLose) expect(await this.harness.isIntact()).to.equal(true);
  }

  /**
   * Checks that the recovered value is allowed by the key's history, and makes it the latest entry.
   */
  #checkRecovered(key: number, found: string | undefined): void {
    const history = this.#written[key] ?? [];
    const from = history.findLastIndex(
      ({ state }) => state === 'durable' || (state === 'acknowledged' && !this.#mayLoseUnsynced),
    );
    const at = history.findIndex(
      ({ value, state }, index) => index >= from && value === found && state !== 'refused',
    );
    expect(at, `k${key} holds ${found} after ${JSON.stringify(history)}`).to.be.at.least(0);
    // A value that survived a power failure is durable. After a process crash it may still be
    // unsynced.
    const durable =
      this.#mode === 'always' || this.#mayLoseUnsynced || history[at]?.state === 'durable';
    this.#written[key] = durable
      ? [{ value: found, state: 'durable' }]
      : [...history.slice(0, at), { value: found, state: 'acknowledged' }];
  }

  /** Discards pending rows and rereads the stored ones, as a replica does after a write failure. */
  async #load(): Promise<void> {
    while (this.#stale) {
      this.#stale = false;
      this.harness.writer.rows.clear();
      try {
        for (let key = 0; key < keysCount; key += 1) {
          const row = await this.harness.run(this.harness.store.get(testDataKey(`k${key}`)));
          if (row !== undefined) this.harness.writer.rows.set(`k${key}`, row);
        }
      } catch (error) {
        // The store was fenced during the reload, and the read timed out waiting for the reopen.
        if (!(error instanceof StoreError && error.code === 'io')) throw error;
        this.harness.disk.setFreeBytes(Number.POSITIVE_INFINITY);
        await this.awaitFenceLifted();
        this.#stale = true;
      }
    }
  }

  async write(): Promise<void> {
    if (this.harness.store.state !== 'fenced') await this.#load();
    const key = this.below(keysCount);
    this.#count += 1;
    const value = this.below(4) === 0 ? undefined : `v${this.#count}`;
    const written: Written = { value, state: 'sent' };
    this.#written[key]?.push(written);
    this.harness.writer.write(`k${key}`, value).listen(
      () => {
        written.state = this.#mode === 'always' ? 'durable' : 'acknowledged';
      },
      (error) => {
        const unknown = error instanceof StoreError && error.code === 'unknown';
        written.state = unknown ? 'unknown' : 'refused';
      },
    );
  }

  async sync(): Promise<void> {
    const covered = this.#written.map((history) => history.length);
    try {
      await this.harness.run(this.harness.store.sync());
    } catch {
      return;
    }
    for (const [key, count] of covered.entries()) {
      for (const written of (this.#written[key] ?? []).slice(0, count)) {
        if (written.state === 'acknowledged') written.state = 'durable';
      }
    }
  }

  crash(kind: 'process' | 'power'): void {
    this.powerCut = kind === 'power';
    this.#mayLoseUnsynced = this.powerCut;
    this.harness.crash(kind);
  }

  async stop(): Promise<void> {
    this.#mayLoseUnsynced = false;
    const synced = this.harness.store.state !== 'fenced';
    await this.harness.run(this.harness.store.close({ epoch: 1, lastTimestamp: 1 }));
    if (!synced) return;
    for (const written of this.#written.flat()) {
      if (written.state === 'acknowledged') written.state = 'durable';
    }
  }

  async awaitFenceLifted(): Promise<void> {
    while (this.harness.store.state === 'fenced') await this.harness.time.advance(100);
  }
}

async function runProcess(model: Model): Promise<void> {
  await model.start();
  for (let step = 0; step < 12; step += 1) {
    for (let count = model.below(6); count > 0; count -= 1) await model.write();
    if (model.below(4) === 0) await model.sync();
    if (model.below(8) === 0) model.harness.disk.failBatches = 1;
    if (model.below(8) === 0) model.harness.disk.failOpens = 1;
    if (model.below(10) === 0) model.harness.disk.setFreeBytes(model.below(3000));
    await model.harness.time.advance(model.below(3000) / 1000);
    if (model.harness.store.state === 'fenced') {
      model.harness.disk.setFreeBytes(Number.POSITIVE_INFINITY);
      model.harness.disk.failOpens = model.below(2);
      if (model.below(3) > 0) await model.awaitFenceLifted();
    }
  }
  model.harness.disk.setFreeBytes(Number.POSITIVE_INFINITY);
  model.harness.disk.failBatches = 0;
  model.harness.disk.failOpens = 0;
  const end = model.below(3);
  if (end === 0) await model.stop();
  else model.crash(end === 1 ? 'process' : 'power');
}

describe('Store under random operations and faults', () => {
  const modes = ['always', 'everysec', 'no'] as const;
  // The smallest buffer is small enough to be constantly full.
  const buffers = [undefined, 2 ** 11, 2 ** 13];
  for (const [mode, bufferBytes] of modes.flatMap((mode) =>
    buffers.map((bytes) => [mode, bytes] as const),
  )) {
    const name = bufferBytes === undefined ? '' : `, with ${bufferBytes} bytes of object buffer`;
    it(`meets the durability of appendfsync ${mode} without false corruption reports${name}`, async () => {
      await fc.assert(
        fc.property(fc.nat(2 ** 31), async (seed) => {
          const model = new Model(seed, mode, bufferBytes);
          for (let run = 0; run < 4; run += 1) await runProcess(model);
          const cut = model.powerCut;
          await model.start();
          const sound = await model.harness.isIntact();
          if (!(cut && mode !== 'always')) expect(sound).to.equal(true);
        }),
        { numRuns: bufferBytes === undefined ? 60 : 25 },
      );
    });
  }
});
