/**
 * What operators can see of the commands that run: MONITOR shows each, SLOWLOG and LATENCY those
 * that took long.
 */
import { isLater, type Later, type Listener, tell } from '../../base/later.ts';
import type { LongWaits, Span, WaitReason } from '../../base/runtime/long-waits.ts';
import type { Clock, System } from '../../base/runtime/ports.ts';
import { slotOf } from '../../model/ring/slots.ts';
import { Prepared, type Reply, SimpleString } from '../../redis/resp/reply.ts';
import type { Unit } from '../../replication/transactions/unit.ts';
import type { CommandMetadata } from '../metadata/command-metadata.ts';
import type { Client } from '../session/clients.ts';
import type { Session } from '../session/session.ts';
import type { Settings } from '../settings/settings.ts';
import { LatencyMonitor } from './latency-monitor.ts';
import { type NotePage, RequestNotes } from './request-notes.ts';
import { quoted, withoutPasswords } from './shown-requests.ts';
import { SlowLog } from './slow-log.ts';
import type { CommandCounters } from './statistics.ts';

/** Slow commands reach the log together: so many at most, and no more often than this. */
const slowMax = 4000;
const slowApartMs = 100;

interface MeasuredCommand extends CommandMetadata {
  readonly counters: CommandCounters;
}

/** The session and the transaction in which a command runs. */
interface Origin {
  readonly session: Session;
  readonly unit: Unit | undefined;
}

interface DiagnosticsDependencies {
  readonly settings: Settings;
  readonly system: System;
  readonly longWaits: LongWaits;
}

export class Diagnostics {
  readonly latency: LatencyMonitor;
  readonly clock: Clock;
  readonly #slowLog: SlowLog;
  readonly #longWaits: LongWaits;
  #notes = new RequestNotes();
  #tracksLatency = true;
  /** Each with what takes back its `onLeave`. */
  readonly #monitors = new Map<Client, () => void>();
  /** See `answeredAtMs`; -1: has to be read. */
  #nowMs = -1;
  /** Commands that took long and are not in the log yet. */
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
   * The time of the present turn, for the commands that are answered in it. A commit answers
   * hundreds, and reading the clock takes as long as finding a key.
   */
  get answeredAtMs(): number {
    if (this.#nowMs < 0) {
      this.#nowMs = this.clock.monotonicMs();
      void turnOver.then(this.#endTurn);
    }
    return this.#nowMs;
  }

  /** The slow log, with all commands that were slow so far. */
  get slowLog(): SlowLog {
    this.#logSlow();
    return this.#slowLog;
  }

  /** Under a heavy load all are slow, and those of now would soon be pushed out by the next. */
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
   * Shows a command that has begun to those that monitor the node of its client. Those of scripts
   * are shown where they run.
   */
  show(entry: MeasuredCommand, { session, unit }: Origin, args: readonly Buffer[]): void {
    if (entry.row.flags.includes('admin') || session.isElsewhere) return;
    const seconds = (this.clock.wallMs() / 1000).toFixed(6);
    const words = withoutPasswords(entry, args).map(quoted).join(' ');
    const line = `${seconds} [${session.db} ${session.source}] ${words}`;
    const message = new Prepared(new SimpleString(line));
    const send = (): void => {
      for (const client of this.#monitors.keys()) client.pushBehind(message);
    };
    if (unit === undefined) send();
    else unit.unlessVoid(send);
  }

  /** A command has begun, and is answered now or later. `args` are borrowed. */
  took(
    entry: MeasuredCommand,
    session: Session,
    args: readonly Buffer[],
    startedAtMs: number,
    endedAtMs: number,
    answer: Later<Reply>,
  ): void {
    // Waiting for a key is no work.
    if (!isLater(answer) || entry.row.flags.includes('blocking')) {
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
    tell(answer, new Waiting(this, entry, session, startedAtMs, page, noteAt));
  }

  /** Adds it to the slow log. `args` are owned. */
  log(entry: MeasuredCommand, session: Session, args: readonly Buffer[], time: Span): void {
    const waits = this.#longWaits.during(time, entry.keysOf(args).map(slotOf));
    const shown = [...withoutPasswords(entry, args), ...shownWaits(waits)];
    const agoMs = this.clock.monotonicMs() - time.untilMs;
    const atMs = this.clock.wallMs() - agoMs;
    this.#slowLog.add(session, shown, time.untilMs - time.sinceMs, atMs);
  }

  /** Whether the slow log shows a command that took so long. */
  #isLogged({ row }: MeasuredCommand, tookMs: number): boolean {
    return this.#slowLog.isSlow(tookMs) && !row.flags.includes('skip_slowlog');
  }

  #countSpike({ row }: MeasuredCommand, tookMs: number): void {
    if (!this.latency.isSpike(tookMs)) return;
    const event = row.flags.includes('fast') ? 'fast-command' : 'command';
    this.latency.add(event, tookMs, this.clock.wallMs());
  }

  /** A command that had to wait is answered. False: the slow log does not need it. */
  waited(waiting: Waiting, entry: MeasuredCommand, tookMs: number): boolean {
    if (this.#tracksLatency) entry.counters.durations.add(tookMs);
    this.#countSpike(entry, tookMs);
    const isLogged = this.#isLogged(entry, tookMs);
    if (isLogged) this.#slow.push(waiting);
    return isLogged;
  }
}

/** What follows it runs as soon as the present turn is over. */
const turnOver = Promise.resolve();

/** A command whose answer is to come. */
class Waiting implements Listener<Reply> {
  readonly #diagnostics: Diagnostics;
  readonly #entry: MeasuredCommand;
  readonly #session: Session;
  readonly #startedAtMs: number;
  /** Where its arguments are noted, while there is a slow log. */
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

  /** The slow log takes it, or passes it over. */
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
 * As one more argument, like what Redis says of arguments that it leaves out: clients know the
 * fields of an entry, and none would look for another.
 */
function shownWaits(waits: ReadonlyMap<WaitReason, number>): readonly Buffer[] {
  if (waits.size === 0) return [];
  const parts = [...waits].map(([reason, ms]) => `${reason} ${Math.round(ms)} ms`);
  return [Buffer.from(`... (waited: ${parts.join(', ')})`)];
}
