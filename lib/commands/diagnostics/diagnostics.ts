/** Feeds executed commands to MONITOR, and slow commands to SLOWLOG and LATENCY. */

import {
  addListener,
  isPromise,
  type Listener,
  type MaybePromise,
} from '../../base/maybe-promise.ts';
import type { Clock, System } from '../../base/runtime/interfaces.ts';
import type { TimeSpan, WaitReason, WaitTracker } from '../../base/runtime/wait-tracker.ts';
import type { KeyPlacement } from '../../model/ring/key-placement.ts';
import { PreparedReply, type Reply, SimpleString } from '../../redis/resp/reply.ts';
import type { Transaction } from '../../replication/transactions/transaction.ts';
import type { CommandMetadata } from '../metadata/command-metadata.ts';
import type { Client } from '../session/clients.ts';
import type { Session } from '../session/session.ts';
import type { Settings } from '../settings/settings.ts';
import { LatencyMonitor } from './latency-monitor.ts';
import { type CapturePage, RequestCapture } from './request-capture.ts';
import { quoteArgument, redactPasswords } from './request-format.ts';
import { SlowLog } from './slow-log.ts';
import type { CommandCounters } from './statistics.ts';

/**
 * Slow commands are written to the slow log in batches, once this many are pending or the flush
 * interval has passed.
 */
const maxPendingSlowCommands = 4000;
const slowLogFlushIntervalMs = 1000;

interface MeasuredCommand extends CommandMetadata {
  readonly counters: CommandCounters;
}

/** The session and the transaction in which a command runs. */
interface Origin {
  readonly session: Session;
  readonly txn: Transaction | undefined;
}

interface DiagnosticsDependencies {
  readonly settings: Settings;
  readonly system: System;
  readonly longWaits: WaitTracker;
  readonly placement: KeyPlacement;
}

export class Diagnostics {
  readonly latency: LatencyMonitor;
  readonly clock: Clock;
  readonly #slowLog: SlowLog;
  readonly #longWaits: WaitTracker;
  readonly #placement: KeyPlacement;
  #captures = new RequestCapture();
  #tracksLatency = true;
  /** Maps each MONITOR client to the function that removes its `onDisconnect` listener. */
  readonly #monitors = new Map<Client, () => void>();
  /** The cached value of `tickTimeMs`, or -1 if the clock has not been read in this tick. */
  #nowMs = -1;
  /** Slow commands that have not been written to the slow log yet. */
  #pendingSlow: PendingCommand[] = [];
  #flushedAtMs = Number.NEGATIVE_INFINITY;

  constructor({ settings, system, longWaits, placement }: DiagnosticsDependencies) {
    this.#slowLog = new SlowLog(settings, longWaits);
    this.latency = new LatencyMonitor(settings);
    this.clock = system.clock;
    this.#longWaits = longWaits;
    this.#placement = placement;
    const configure = (): void => {
      this.#tracksLatency = settings.number('latency-tracking') === 1;
      this.#captures = new RequestCapture({
        maxArguments: settings.number('slowlog-entry-max-argc'),
        maxArgumentBytes: settings.number('slowlog-entry-max-string-len'),
      });
    };
    settings.onChange('latency-tracking', configure);
    settings.onChange('slowlog-entry-max-argc', configure);
    settings.onChange('slowlog-entry-max-string-len', configure);
    configure();
  }

  /**
   * The monotonic time, read once per event-loop tick. One commit can complete hundreds of
   * commands, and reading the clock costs as much as a key lookup.
   */
  get tickTimeMs(): number {
    if (this.#nowMs < 0) {
      this.#nowMs = this.clock.monotonicMs();
      void endOfTick.then(this.#endTick);
    }
    return this.#nowMs;
  }

  /** Returns the slow log after flushing pending entries to it. */
  get slowLog(): SlowLog {
    this.#flushSlowLog();
    return this.#slowLog;
  }

  /**
   * Flushes are rate-limited because under heavy load every command is slow, and newer entries
   * would evict most of the pending ones immediately.
   */
  readonly #endTick = (): void => {
    const nowMs = this.#nowMs;
    this.#nowMs = -1;
    if (this.#pendingSlow.length === 0) return;
    this.#dropOverflow();
    if (
      this.#pendingSlow.length < maxPendingSlowCommands &&
      nowMs - this.#flushedAtMs < slowLogFlushIntervalMs
    )
      return;
    this.#flushedAtMs = nowMs;
    this.#flushSlowLog();
  };

  /** Drops the pending commands that newer ones would evict from the log. */
  #dropOverflow(): void {
    const skipped = this.#slowLog.skipOverflow(this.#pendingSlow.length);
    if (skipped > 0) for (const pending of this.#pendingSlow.splice(0, skipped)) pending.end(false);
  }

  #flushSlowLog(): void {
    if (this.#pendingSlow.length === 0) return;
    this.#dropOverflow();
    for (const pending of this.#pendingSlow.splice(0)) pending.end(true);
  }

  get isMonitored(): boolean {
    return this.#monitors.size > 0;
  }

  monitor(client: Client): void {
    const { session } = client;
    if (session.isDisconnected) return;
    session.isMonitor = true;
    this.#monitors.set(
      client,
      session.onDisconnect(() => this.stopMonitor(client)),
    );
  }

  stopMonitor(client: Client): void {
    client.session.isMonitor = false;
    this.#monitors.get(client)?.();
    this.#monitors.delete(client);
  }

  /**
   * Sends a started command to MONITOR clients. A command is reported on the node that its client
   * is connected to, except that a script's commands are reported on the node that runs the script.
   */
  feedMonitors(entry: MeasuredCommand, { session, txn }: Origin, args: readonly Buffer[]): void {
    if (entry.row.flags.includes('admin') || session.isRemote) return;
    const seconds = (this.clock.wallMs() / 1000).toFixed(6);
    const words = redactPasswords(entry, args).map(quoteArgument).join(' ');
    const line = `${seconds} [${session.db} ${session.source}] ${words}`;
    const message = new PreparedReply(new SimpleString(line));
    const send = (): void => {
      for (const client of this.#monitors.keys()) client.pushAfterReplies(message);
    };
    if (txn === undefined) send();
    else txn.unlessSpeculative(send);
  }

  /**
   * Records a command's duration, either now or when its reply becomes available. `args` are valid
   * only during this tick.
   */
  recordCall(
    entry: MeasuredCommand,
    session: Session,
    args: readonly Buffer[],
    startedAtMs: number,
    endedAtMs: number,
    reply: MaybePromise<Reply>,
  ): void {
    // Time spent blocked on a key does not count as latency.
    if (!isPromise(reply) || entry.row.flags.includes('blocking')) {
      const durationMs = endedAtMs - startedAtMs;
      if (this.#tracksLatency) entry.counters.durations.add(durationMs);
      this.#countSpike(entry, durationMs);
      if (this.#isLogged(entry, durationMs)) {
        this.#flushSlowLog();
        const time = { sinceMs: startedAtMs, untilMs: endedAtMs };
        this.log(entry, session, this.#captures.truncated(args), time);
      }
      return;
    }
    const page = this.#slowLog.isOn ? this.#captures.page : undefined;
    const captureOffset = page === undefined ? 0 : page.add(args);
    addListener(reply, new PendingCommand(this, entry, session, startedAtMs, page, captureOffset));
  }

  /** Adds a command to the slow log. `args` are retained, so they must not be borrowed buffers. */
  log(entry: MeasuredCommand, session: Session, args: readonly Buffer[], time: TimeSpan): void {
    const slots = entry.keysOf(args).map((key) => this.#placement.slotOf(key));
    const waits = this.#longWaits.during(time, slots);
    const loggedArgs = [...redactPasswords(entry, args), ...formatWaits(waits)];
    const agoMs = this.clock.monotonicMs() - time.untilMs;
    const atMs = this.clock.wallMs() - agoMs;
    this.#slowLog.add(session, loggedArgs, time.untilMs - time.sinceMs, atMs);
  }

  /** True if the command exceeded the slow log threshold and is not exempt from logging. */
  #isLogged({ row }: MeasuredCommand, durationMs: number): boolean {
    return this.#slowLog.isSlow(durationMs) && !row.flags.includes('skip_slowlog');
  }

  #countSpike({ row }: MeasuredCommand, durationMs: number): void {
    if (!this.latency.isSpike(durationMs)) return;
    const event = row.flags.includes('fast') ? 'fast-command' : 'command';
    this.latency.add(event, durationMs, this.clock.wallMs());
  }

  /**
   * Records the latency of a command that completed asynchronously. Returns true if it was queued
   * for the slow log.
   */
  recordAsyncCall(pending: PendingCommand, entry: MeasuredCommand, durationMs: number): boolean {
    if (this.#tracksLatency) entry.counters.durations.add(durationMs);
    this.#countSpike(entry, durationMs);
    const isLogged = this.#isLogged(entry, durationMs);
    if (isLogged) this.#pendingSlow.push(pending);
    return isLogged;
  }
}

/** Callbacks chained to this promise run as microtasks at the end of the current tick. */
const endOfTick = Promise.resolve();

/** Times a command whose reply is still pending. */
class PendingCommand implements Listener<Reply> {
  readonly #diagnostics: Diagnostics;
  readonly #entry: MeasuredCommand;
  readonly #session: Session;
  readonly #startedAtMs: number;
  /** The page that holds a copy of the arguments, or undefined if the slow log is disabled. */
  readonly #page: CapturePage | undefined;
  readonly #captureOffset: number;
  #repliedAtMs = 0;

  constructor(
    diagnostics: Diagnostics,
    entry: MeasuredCommand,
    session: Session,
    startedAtMs: number,
    page: CapturePage | undefined,
    captureOffset: number,
  ) {
    this.#diagnostics = diagnostics;
    this.#entry = entry;
    this.#session = session;
    this.#startedAtMs = startedAtMs;
    this.#page = page;
    this.#captureOffset = captureOffset;
  }

  onValue(): void {
    this.#repliedAtMs = this.#diagnostics.tickTimeMs;
    const durationMs = this.#repliedAtMs - this.#startedAtMs;
    if (!this.#diagnostics.recordAsyncCall(this, this.#entry, durationMs)) this.#page?.release();
  }

  /**
   * Writes the command to the slow log if `isLogged` is true, then releases its captured arguments.
   */
  end(isLogged: boolean): void {
    if (isLogged) {
      const args = this.#page?.read(this.#captureOffset) ?? [];
      const time = { sinceMs: this.#startedAtMs, untilMs: this.#repliedAtMs };
      this.#diagnostics.log(this.#entry, this.#session, args, time);
    }
    this.#page?.release();
  }

  onError(): void {
    this.#page?.release();
  }
}

/**
 * Formats the wait breakdown as an extra argument, like Redis' note about omitted arguments.
 * Clients expect a fixed set of fields in a SLOWLOG entry and would not display a new one.
 */
function formatWaits(waits: ReadonlyMap<WaitReason, number>): readonly Buffer[] {
  if (waits.size === 0) return [];
  const parts = [...waits].map(([reason, ms]) => `${reason} ${Math.round(ms)} ms`);
  return [Buffer.from(`... (waited: ${parts.join(', ')})`)];
}
