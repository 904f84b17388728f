/** Starts a backup whenever the last good one is `backup-interval` old, and reports the results. */

import { RedisError } from '../../base/errors.ts';
import { type System, waitAtMost } from '../../base/runtime/interfaces.ts';
import { Worker } from '../../base/runtime/worker.ts';
import type { Settings } from '../../commands/settings/settings.ts';
import { consistencyOf, type DumpConsistency, msToSeconds } from '../../storage/dumps/saves.ts';
import type { BackupSeries, BackupSource } from './backup-series.ts';

const checkPeriodMs = 250;
/** The delay after a failure, and the time that a starting node has to become ready. */
const retryMs = 60_000;
/** Counts toward the time limit of a shutdown. */
const maxStopMs = 1000;

export interface BackupScheduleDeps {
  readonly system: System;
  readonly settings: Settings;
  readonly series: BackupSeries;
  isReady(): boolean;
}

export class BackupSchedule {
  readonly #deps: BackupScheduleDeps;
  #worker: Worker | undefined;
  /** Monotonic times. The second is undefined unless the last attempt failed. */
  #awaitsReadinessUntilMs = 0;
  #failedAtMs: number | undefined;
  #failures = 0;
  #consistency: DumpConsistency = 'unknown';

  constructor(deps: BackupScheduleDeps) {
    this.#deps = deps;
  }

  /** The wall-clock time of the last good backup, or 0 if there is none. */
  get lastAtMs(): number {
    return this.#deps.series.lastAtMs ?? 0;
  }

  get fields(): readonly (readonly [name: string, value: string | number])[] {
    const { system, settings, series } = this.#deps;
    const ageMs = Math.max(0, system.clock.wallMs() - this.lastAtMs);
    return [
      ['backup_interval_seconds', settings.number('backup-interval')],
      ['backup_in_progress', this.#worker?.isRunning ? 1 : 0],
      ['backup_last_status', this.#failedAtMs === undefined ? 'ok' : 'err'],
      ['backup_last_consistency', this.#consistency],
      ['backup_last_success_time', msToSeconds(this.lastAtMs)],
      ['backup_age_seconds', series.lastAtMs === undefined ? -1 : msToSeconds(ageMs)],
      ['backup_last_size_bytes', series.lastBytes],
      ['backup_failures', this.#failures],
    ];
  }

  start(source: BackupSource): void {
    const { system, settings } = this.#deps;
    this.#awaitsReadinessUntilMs = system.clock.monotonicMs() + retryMs;
    const worker = new Worker(system, 'backup', () =>
      this.#isDue() ? this.#run(source) : undefined,
    );
    this.#worker = worker;
    const configure = (): void => {
      worker.suspend();
      if (settings.number('backup-interval') === 0) this.#failedAtMs = undefined;
      else worker.runEvery(checkPeriodMs);
    };
    settings.onChange('backup-interval', configure);
    configure();
  }

  /** Abandons a backup in progress. */
  async stop(): Promise<void> {
    if (this.#worker !== undefined)
      await waitAtMost(this.#deps.system.timers, maxStopMs, this.#worker.stop());
  }

  #isDue(): boolean {
    const { system, settings, series, isReady } = this.#deps;
    const nowMs = system.clock.monotonicMs();
    if (nowMs < this.#awaitsReadinessUntilMs && !isReady()) return false;
    this.#awaitsReadinessUntilMs = 0;
    const intervalMs = settings.number('backup-interval') * 1000;
    if (this.#failedAtMs !== undefined)
      return nowMs - this.#failedAtMs >= Math.min(intervalMs, retryMs);
    // A backup dated in the future, by a clock that was wrong, must not suspend the schedule.
    const { lastAtMs } = series;
    return lastAtMs === undefined || Math.abs(system.clock.wallMs() - lastAtMs) >= intervalMs;
  }

  async #run(source: BackupSource): Promise<void> {
    const { system, settings, series } = this.#deps;
    try {
      const { name: file, caveat } = await series.write(
        (draft) => this.#untilStopped(source(draft)),
        {
          keep: settings.number('backup-keep'),
          isCompressed: settings.text('backup-compression') === 'gzip',
        },
      );
      this.#consistency = consistencyOf(caveat);
      this.#failedAtMs = undefined;
      system.log.notice('wrote a scheduled backup', { file, bytes: series.lastBytes });
    } catch (error) {
      this.#failedAtMs = system.clock.monotonicMs();
      this.#failures += 1;
      this.#worker?.reportFailure(String(error));
      system.log.warning('a scheduled backup failed', { error: String(error) });
    }
  }

  async *#untilStopped(chunks: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
    for await (const chunk of chunks) {
      if (this.#worker?.isStopped) throw new RedisError('ERR the server is shutting down');
      yield chunk;
    }
  }
}
