/** Feeds executed commands to MONITOR, and slow commands to SLOWLOG and LATENCY. */
import { addListener, isPromise, type Listener, type MaybePromise } from '../../base/later.ts';
import type { TimeSpan, WaitReason, WaitTracker } from '../../base/runtime/long-waits.ts';
import type { Clock, System } from '../../base/runtime/ports.ts';
import { slotOf } from '../../model/ring/slots.ts';
import { PreparedReply, type Reply, SimpleString } from '../../redis/resp/reply.ts';
import type { Transaction } from '../../replication/transactions/unit.ts';
import type { CommandMetadata } from '../metadata/command-metadata.ts';
import type { Client } from '../session/clients.ts';
import type { Session } from '../session/session.ts';
import type { Settings } from '../settings/settings.ts';
import { LatencyMonitor } from './latency-monitor.ts';
import { type NotePage, RequestNotes } from './request-notes.ts';
import { quoted, withoutPasswords } from './shown-requests.ts';
import { SlowLog } from './slow-log.ts';
import type { CommandCounters } from './statistics.ts';

/**
 * Slow commands are written to the slow log in batches, once this many are pending or the flush
 * interval has passed.
 */
const slowMax = 4000;
const slowApartMs = 100;

interface MeasuredCommand extends CommandMetadata {
  readonly counters: CommandCounters;
}

/** The session and the transaction in which a command runs. */
interface Origin {
  readonly session: Session;
  readonly unit: Transaction | undefined;
}

interface DiagnosticsDependencies {
  readonly settings: Settings;
  readonly system: System;
  readonly longWaits: WaitTracker;
}

export class Diagnostics {
  readonly latency: LatencyMonitor;
  readonly clock: Clock;
  readonly #slowLog: SlowLog;
  readonly #longWaits: WaitTracker;
  #notes = new RequestNotes();
  #tracksLatency = true;
  /** Maps each MONITOR client to the function that removes its `onLeave` listener. */
  readonly #monitors = new Map<Client, () => void>();
  /** The cached value of `tickTimeMs`, or -1 if the clock has not been read in this tick. */
  #nowMs = -1;
  /** Slow commands that have not been written to the slow log yet. */
  #slow: Waiting[] = [];
  #loggedAtMs = Number.NEGATIVE_INFINITY;

  constructor({ settings, system, longWaits }: DiagnosticsDependencies) {
    this.#slowLog = new SlowLog(settings, longWaits);
    this.latency = new LatencyMonitor(settings);
    this.clock = system.clock;
    this.#longWaits = longWaits;
    const configure = (): void => {
      this.#tracksLatency = settings.number('latency-tracking') === 1;
      this.#notes = new RequestNotes({
        argumentsMax: settings.number('slowlog-entry-max-argc'),
        argumentBytesMax: settings.number('slowlog-entry-max-string-len'),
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
  get answeredAtMs(): number {
    if (this.#nowMs < 0) {
      this.#nowMs = this.clock.monotonicMs();
      void turnOver.then(this.#endTurn);
    }
    return this.#nowMs;
  }

  /** Returns the slow log after flushing pending entries to it. */
  get slowLog(): SlowLog {
    this.#logSlow();
    return this.#slowLog;
  }

  /**
   * Flushes are rate-limited because under heavy load every command is slow, and newer entries
   * would evict most of the pending ones immediately.
   */
  readonly #endTurn = (): void => {
    const nowMs = this.#nowMs;
    this.#nowMs = -1;
    if (this.#slow.length === 0) return;
    if (this.#slow.length < slowMax && nowMs - this.#loggedAtMs < slowApartMs) return;
    this.#loggedAtMs = nowMs;
    this.#logSlow();
  };

  #logSlow(): void {
    const slow = this.#slow;
    if (slow.length === 0) return;
    this.#slow = [];
    const passed = this.#slowLog.pass(slow.length);
    for (const [index, waiting] of slow.entries()) waiting.end(index >= passed);
  }

  get isMonitored(): boolean {
    return this.#monitors.size > 0;
  }

  monitor(client: Client): void {
    const { session } = client;
    if (session.isGone) return;
    session.isMonitor = true;
    this.#monitors.set(
      client,
      session.onLeave(() => this.stopMonitor(client)),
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
  show(entry: MeasuredCommand, { session, unit }: Origin, args: readonly Buffer[]): void {
    if (entry.row.flags.includes('admin') || session.isRemote) return;
    const seconds = (this.clock.wallMs() / 1000).toFixed(6);
    const words = withoutPasswords(entry, args).map(quoted).join(' ');
    const line = `${seconds} [${session.db} ${session.source}] ${words}`;
    const message = new PreparedReply(new SimpleString(line));
    const send = (): void => {
      for (const client of this.#monitors.keys()) client.pushBehind(message);
    };
    if (unit === undefined) send();
    else unit.unlessSpeculative(send);
  }

  /**
   * Records a command's duration, either now or when its reply becomes available. `args` are valid
   * only during this tick.
   */
  took(
    entry: MeasuredCommand,
    session: Session,
    args: readonly Buffer[],
    startedAtMs: number,
    endedAtMs: number,
    answer: MaybePromise<Reply>,
  ): void {
    // Time spent blocked on a key does not count as latency.
    if (!isPromise(answer) || entry.row.flags.includes('blocking')) {
      const tookMs = endedAtMs - startedAtMs;
      if (this.#tracksLatency) entry.counters.durations.add(tookMs);
      this.#countSpike(entry, tookMs);
      if (this.#isLogged(entry, tookMs)) {
        this.#logSlow();
        const time = { sinceMs: startedAtMs, untilMs: endedAtMs };
        this.log(entry, session, this.#notes.shown(args), time);
      }
      return;
    }
    const page = this.#slowLog.isOn ? this.#notes.page : undefined;
    const noteAt = page === undefined ? 0 : page.add(args);
    addListener(answer, new Waiting(this, entry, session, startedAtMs, page, noteAt));
  }

  /** Adds a command to the slow log. `args` are retained, so they must not be borrowed buffers. */
  log(entry: MeasuredCommand, session: Session, args: readonly Buffer[], time: TimeSpan): void {
    const waits = this.#longWaits.during(time, entry.keysOf(args).map(slotOf));
    const shown = [...withoutPasswords(entry, args), ...shownWaits(waits)];
    const agoMs = this.clock.monotonicMs() - time.untilMs;
    const atMs = this.clock.wallMs() - agoMs;
    this.#slowLog.add(session, shown, time.untilMs - time.sinceMs, atMs);
  }

  /** True if the command exceeded the slow log threshold and is not exempt from logging. */
  #isLogged({ row }: MeasuredCommand, tookMs: number): boolean {
    return this.#slowLog.isSlow(tookMs) && !row.flags.includes('skip_slowlog');
  }

  #countSpike({ row }: MeasuredCommand, tookMs: number): void {
    if (!this.latency.isSpike(tookMs)) return;
    const event = row.flags.includes('fast') ? 'fast-command' : 'command';
    this.latency.add(event, tookMs, this.clock.wallMs());
  }

  /**
   * Records the latency of a command that completed asynchronously. Returns true if it was queued
   * for the slow log.
   */
  waited(waiting: Waiting, entry: MeasuredCommand, tookMs: number): boolean {
    if (this.#tracksLatency) entry.counters.durations.add(tookMs);
    this.#countSpike(entry, tookMs);
    const isLogged = this.#isLogged(entry, tookMs);
    if (isLogged) this.#slow.push(waiting);
    return isLogged;
  }
}

/** Callbacks chained to this promise run as microtasks at the end of the current tick. */
const turnOver = Promise.resolve();

/** Times a command whose reply is still pending. */
class Waiting implements Listener<Reply> {
  readonly #diagnostics: Diagnostics;
  readonly #entry: MeasuredCommand;
  readonly #session: Session;
  readonly #startedAtMs: number;
  /** The page that holds a copy of the arguments, or undefined if the slow log is disabled. */
  readonly #page: NotePage | undefined;
  readonly #noteAt: number;
  #answeredAtMs = 0;

  constructor(
    diagnostics: Diagnostics,
    entry: MeasuredCommand,
    session: Session,
    startedAtMs: number,
    page: NotePage | undefined,
    noteAt: number,
  ) {
    this.#diagnostics = diagnostics;
    this.#entry = entry;
    this.#session = session;
    this.#startedAtMs = startedAtMs;
    this.#page = page;
    this.#noteAt = noteAt;
  }

  onValue(): void {
    this.#answeredAtMs = this.#diagnostics.answeredAtMs;
    const tookMs = this.#answeredAtMs - this.#startedAtMs;
    if (!this.#diagnostics.waited(this, this.#entry, tookMs)) this.#page?.drop();
  }

  /**
   * Writes the command to the slow log if `isLogged` is true, then releases its captured arguments.
   */
  end(isLogged: boolean): void {
    if (isLogged) {
      const args = this.#page?.read(this.#noteAt) ?? [];
      const time = { sinceMs: this.#startedAtMs, untilMs: this.#answeredAtMs };
      this.#diagnostics.log(this.#entry, this.#session, args, time);
    }
    this.#page?.drop();
  }

  onError(): void {
    this.#page?.drop();
  }
}

/**
 * Formats the wait breakdown as an extra argument, like Redis' note about omitted arguments.
 * Clients expect a fixed set of fields in a SLOWLOG entry and would not display a new one.
 */
function shownWaits(waits: ReadonlyMap<WaitReason, number>): readonly Buffer[] {
  if (waits.size === 0) return [];
  const parts = [...waits].map(([reason, ms]) => `${reason} ${Math.round(ms)} ms`);
  return [Buffer.from(`... (waited: ${parts.join(', ')})`)];
}
