/** Runs one save at a time, and tracks the results for LASTSAVE, INFO and metrics. */

import { RedisError } from '../../base/errors.ts';
import { noop } from '../../base/maybe-promise.ts';
import type { Clock, System } from '../../base/runtime/interfaces.ts';
import type { DataFiles } from '../engine/storage.ts';
import { DumpDirectory, type DumpSource } from './dump-directory.ts';

export class SaveManager {
  /** Connections whose SHUTDOWN SAVE is waiting for its dump, by client id. */
  readonly pendingShutdowns = new Set<number>();
  readonly #clock: Clock;
  readonly #directory: DumpDirectory;
  readonly #startedAtMs: number;
  #finished: Promise<void> = Promise.resolve();
  /** Monotonic start time of the running save. */
  #beganAtMs: number | undefined;
  #lastDurationMs: number | undefined;
  #hasFailed = false;
  #completed = 0;
  #consistency: DumpConsistency = 'unknown';

  constructor(files: DataFiles, system: System) {
    this.#clock = system.clock;
    this.#directory = new DumpDirectory(files, system);
    this.#startedAtMs = system.clock.wallMs();
  }

  /** Includes the saves of earlier processes. */
  static async open(files: DataFiles, system: System, dbfilename: string): Promise<SaveManager> {
    const saves = new SaveManager(files, system);
    await saves.#directory.recover(dbfilename);
    return saves;
  }

  /** Wall-clock time of the last dump. If there never was one, the start time, as in Redis. */
  get lastAtMs(): number {
    return this.#directory.savedAtMs ?? this.#startedAtMs;
  }

  requireIdle(): void {
    if (this.#beganAtMs === undefined) return;
    throw new RedisError('ERR Background save already in progress');
  }

  /** Waits for a running save first, because that one may lack recent writes. */
  async run(name: string, source: DumpSource): Promise<void> {
    while (this.#beganAtMs !== undefined) await this.#finished;
    const save = this.#write(name, source);
    this.#finished = save.catch(noop);
    await save;
  }

  async #write(name: string, source: DumpSource): Promise<void> {
    const beganAtMs = this.#clock.monotonicMs();
    this.#beganAtMs = beganAtMs;
    try {
      const { caveat } = await this.#directory.write(name, source);
      this.#consistency = consistencyOf(caveat);
      this.#hasFailed = false;
      this.#completed += 1;
    } catch (error) {
      this.#hasFailed = true;
      throw error;
    } finally {
      this.#beganAtMs = undefined;
      this.#lastDurationMs = this.#clock.monotonicMs() - beganAtMs;
    }
  }

  /** `scheduledAtMs` is the time of the last scheduled backup, if there was one. */
  fields(scheduledAtMs = 0): readonly (readonly [name: string, value: string | number])[] {
    const nowMs = this.#clock.monotonicMs();
    const beganAtMs = this.#beganAtMs;
    const isRunning = beganAtMs !== undefined;
    return [
      ['rdb_changes_since_last_save', 0],
      ['rdb_bgsave_in_progress', isRunning ? 1 : 0],
      ['rdb_last_save_time', msToSeconds(this.lastAtMs)],
      ['rdb_last_bgsave_status', this.#hasFailed ? 'err' : 'ok'],
      ['rdb_last_bgsave_consistency', this.#consistency],
      [
        'rdb_last_bgsave_time_sec',
        this.#lastDurationMs === undefined ? -1 : msToSeconds(this.#lastDurationMs),
      ],
      ['rdb_current_bgsave_time_sec', isRunning ? msToSeconds(nowMs - beganAtMs) : -1],
      ['rdb_saves', this.#completed],
      // Unlike rdb_last_save_time, this never makes a restart look like a backup.
      [
        'rdb_last_backup_time',
        msToSeconds(Math.max(this.#directory.savedAtMs ?? 0, scheduledAtMs)),
      ],
    ];
  }
}

/** `unknown` means that this process has not written a dump. */
export type DumpConsistency = 'snapshot' | 'per-key' | 'unknown';

export function consistencyOf(caveat: string | undefined): DumpConsistency {
  return caveat === undefined ? 'snapshot' : 'per-key';
}

export function msToSeconds(ms: number): number {
  return Math.floor(ms / 1000);
}
