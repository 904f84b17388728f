/**
 * Keeps the link to the source of a live import. After a broken link it resumes at the last byte
 * received. Whenever the applied position is unknown, it requests a new snapshot instead
 * (rule: import without repetition).
 */

import { noop } from '../../base/maybe-promise.ts';
import { sleepFor, waitAtMost } from '../../base/runtime/interfaces.ts';
import { isTransientError } from '../../cluster/transport/transport.ts';
import type { CommandContext } from '../../commands/core/command.ts';
import type { KeySelection } from '../../commands/load/key-selection.ts';
import { TemporaryFile } from '../../commands/replay/temporary-file.ts';
import { ImportCancelled, UncertainWrite } from '../../commands/replicaof/import-errors.ts';
import {
  type ImportProgress,
  initialProgress,
  type ResumePoint,
} from '../../commands/replicaof/import-state.ts';
import { syncAllMembers } from '../../commands/server/wait.ts';
import { type AppliedPosition, Applier, type ImportAuthority } from './applier.ts';
import type { Risk } from './cutover.ts';
import type { Credentials, SourceLink, StreamPosition } from './source-link.ts';

export interface FollowerDeps {
  readonly authority: ImportAuthority;
  readonly selection: KeySelection;
  createContext(): CommandContext;
  connect(): SourceLink;
  credentials(): Credentials;
  /** Called when the import has stopped because retrying cannot help. */
  onFailure(reason: string): void;
}

/** Follows one server, or all shards of a cluster. See `Follower` for the methods. */
export interface SourceFollower {
  readonly progress: ImportProgress;
  stop(): Promise<ResumePoint | undefined>;
  catchUp(): Promise<readonly Risk[]>;
  finish(): Promise<string | undefined>;
}

const acknowledgePeriodMs = 1000;
const reconnectDelayMs = 500;
/** Each snapshot costs the source a fork, so repeated attempts back off up to this delay. */
const maxSnapshotDelayMs = 60_000;
const drainGraceMs = 10_000;
const catchUpMs = 10_000;
const catchUpPollMs = 10;

export class Follower implements SourceFollower {
  readonly #deps: FollowerDeps;
  readonly #node: CommandContext['deps'];
  readonly #progress: { -readonly [Field in keyof ImportProgress]: ImportProgress[Field] };
  /** Ends the delay before the next connection. */
  #wake: () => void = noop;
  #isStopping = false;
  #link: SourceLink | undefined;
  #receiving: Promise<void> = Promise.resolve();
  /** The end of the spool. */
  #received: StreamPosition | undefined;
  #applier: Applier | undefined;
  #applying: Promise<void> = Promise.resolve();
  /** True if the applier has aborted, so the stream cannot be resumed. */
  #needsSnapshot = false;
  /** Snapshots requested since the last one that was loaded. */
  #snapshotAttempts = 0;
  /** The part of the applied stream that the ring has synced to disk. */
  #syncedOffset = 0;
  #isSyncing = false;

  constructor(deps: FollowerDeps) {
    this.#deps = deps;
    this.#node = deps.createContext().deps;
    this.#progress = { ...initialProgress };
  }

  get progress(): ImportProgress {
    const applier = this.#applier;
    const progress = this.#progress;
    const appliedOffset = applier?.offset ?? 0;
    let { status } = progress;
    if (status === 'streaming' && applier?.offset === undefined) status = 'loading';
    return {
      ...progress,
      ...applier?.progress,
      status,
      replicationId: this.#received?.replicationId ?? '',
      receivedOffset: this.#received?.offset ?? 0,
      appliedOffset,
      lagBytes: (this.#received?.offset ?? 0) - (applier?.offset ?? progress.appliedOffset),
      lagMs: Math.round(applier?.spool.lagMs ?? 0),
      error: applier?.obstacle ?? progress.error,
    };
  }

  /** `link` has already requested a snapshot. */
  start({
    resumePoint,
    link,
  }: {
    readonly resumePoint?: ResumePoint | undefined;
    readonly link?: SourceLink | undefined;
  }): void {
    if (resumePoint !== undefined) this.#startApplier(resumePoint, async () => resumePoint);
    this.#link = link;
    this.#receiving = this.#receiveForever();
  }

  /** Stops after the writes in flight. Returns the position to resume from, if it is known. */
  async stop(): Promise<ResumePoint | undefined> {
    await this.#disconnect();
    await this.#stopApplier();
    const position = this.#applier?.position;
    return position && this.#received && { ...this.#received, ...position };
  }

  /**
   * Waits briefly until the ring has applied everything that the source has executed so far. The link
   * alone cannot tell, because it can be silent for `repl-timeout` before it counts as down.
   */
  async catchUp(): Promise<readonly Risk[]> {
    const { clock, timers } = this.#node.system;
    const risks: Risk[] = [];
    let end: StreamPosition | undefined;
    if (this.#progress.status === 'streaming') {
      try {
        end = await this.#askForEndOfStream();
      } catch (error) {
        const text = `the source does not report its offset (${(error as Error).message})`;
        risks.push({ text, isUnreachableSource: true });
      }
    }
    if (end !== undefined && end.replicationId !== this.#received?.replicationId)
      return [{ text: 'the source has restarted or failed over since the ring connected to it' }];
    const target = end?.offset ?? this.#received?.offset ?? 0;
    const deadlineMs = clock.monotonicMs() + catchUpMs;
    for (;;) {
      const offset = this.#needsSnapshot ? undefined : this.#applier?.offset;
      if (offset === undefined) return [{ text: 'the snapshot has not been loaded' }];
      if (offset >= target) return risks;
      if (this.#isStopping || clock.monotonicMs() > deadlineMs)
        return [...risks, { text: `the ring is ${target - offset} bytes behind the source` }];
      await sleepFor(timers, catchUpPollMs);
    }
  }

  async #askForEndOfStream(): Promise<StreamPosition | undefined> {
    const link = this.#deps.connect();
    try {
      await link.handshake(this.#deps.credentials());
      return await link.readEndOfStream();
    } finally {
      link.close();
    }
  }

  /** Applies all commands received and stops. Returns why the ring lacks data, if it is known to. */
  async finish(): Promise<string | undefined> {
    await this.#disconnect();
    const isLoaded = this.#applier?.offset !== undefined;
    if (isLoaded) this.#applier?.drain(drainGraceMs);
    else this.#applier?.cancel();
    await this.#applying;
    await this.#stopApplier();
    if (!isLoaded) return 'the import was ended before its snapshot was loaded';
    return this.#needsSnapshot ? this.#progress.error || 'the import was interrupted' : undefined;
  }

  #disconnect(): Promise<void> {
    this.#wake();
    this.#isStopping = true;
    this.#link?.close();
    return this.#receiving;
  }

  async #receiveForever(): Promise<void> {
    const { clock, timers } = this.#node.system;
    while (!this.#isStopping) {
      await this.#receive().catch((error: Error) => {
        if (!this.#isStopping && !this.#needsSnapshot)
          this.#report('the link to the import source is down', error);
      });
      this.#link?.close();
      this.#link = undefined;
      if (this.#progress.status === 'streaming') this.#progress.downAtMs = clock.wallMs();
      this.#progress.status = 'connecting';
      const doublings = Math.max(0, this.#snapshotAttempts - 1);
      const delayMs = Math.min(reconnectDelayMs * 2 ** doublings, maxSnapshotDelayMs);
      const woken = new Promise<void>((resolve) => {
        this.#wake = resolve;
      });
      if (!this.#isStopping) await waitAtMost(timers, delayMs, woken);
    }
  }

  /** Serves one connection until it fails. */
  async #receive(): Promise<void> {
    if (this.#needsSnapshot) await this.#discardApplier();
    if (this.#isStopping) return;
    let link = this.#link;
    if (link === undefined) {
      link = this.#deps.connect();
      this.#link = link;
      await link.handshake(this.#deps.credentials());
      await link.requestStream(this.#received);
    }
    const { isFull, ...start } = await link.readSyncReply(this.#received);
    this.#progress[isFull ? 'fullSyncs' : 'partialSyncs'] += 1;
    this.#progress.error = '';
    const kind = isFull ? 'full' : 'partial';
    this.#node.system.log.notice(
      `starting a ${kind} synchronization with the import source`,
      start,
    );
    if (isFull) await this.#receiveSnapshot(link, start);
    await this.#receiveStream(link, start);
  }

  async #receiveSnapshot(link: SourceLink, start: StreamPosition): Promise<void> {
    const progress = this.#progress;
    Object.assign(progress, { status: 'downloading', snapshotBytes: 0, downloadedBytes: 0 });
    this.#snapshotAttempts += 1;
    await this.#discardApplier();
    const file = new TemporaryFile(this.#node);
    const onSize = (bytes: number): void => {
      progress.snapshotBytes = bytes;
    };
    try {
      for await (const piece of link.readSnapshot(onSize)) {
        await file.append(piece);
        progress.downloadedBytes += piece.length;
        progress.lastIoAtMs = this.#node.system.clock.wallMs();
      }
      await file.close();
    } catch (error) {
      await file.remove();
      throw error;
    }
    onSize(progress.downloadedBytes);
    this.#startApplier(start, async (applier) => {
      const db = await applier.loadSnapshot(file);
      this.#snapshotAttempts = 0;
      return { offset: start.offset, db };
    });
  }

  async #receiveStream(link: SourceLink, start: StreamPosition): Promise<void> {
    const { clock, timers } = this.#node.system;
    let { offset } = start;
    this.#progress.status = 'streaming';
    // After a diskless snapshot, the source waits for an acknowledgement before it sends the stream.
    this.#acknowledge();
    const timer = timers.every(acknowledgePeriodMs, () => {
      this.#acknowledge();
      void this.#syncApplied();
    });
    try {
      for (;;) {
        this.#received = { replicationId: start.replicationId, offset };
        this.#progress.lastIoAtMs = clock.wallMs();
        const bytes = await link.read();
        await this.#applier?.spool.push(bytes);
        offset += bytes.length;
      }
    } finally {
      timer.cancel();
    }
  }

  /** Only applied commands are acknowledged, so that WAIT on the source waits for the ring. */
  #acknowledge(): void {
    if (this.#progress.status === 'streaming')
      this.#link?.acknowledge(this.#applier?.offset ?? 0, this.#syncedOffset);
  }

  async #syncApplied(): Promise<void> {
    const applier = this.#applier;
    const offset = applier?.offset;
    if (offset === undefined || offset === this.#syncedOffset || this.#isSyncing) return;
    this.#isSyncing = true;
    const isSynced = await syncAllMembers(this.#node).catch(() => false);
    this.#isSyncing = false;
    if (!isSynced || applier !== this.#applier) return;
    this.#syncedOffset = offset;
    this.#acknowledge();
  }

  #startApplier(
    start: StreamPosition,
    prepare: (applier: Applier) => Promise<AppliedPosition>,
  ): void {
    const applier = new Applier(
      this.#deps.createContext(),
      this.#deps.authority,
      this.#deps.selection,
    );
    this.#applier = applier;
    this.#received = start;
    this.#progress.appliedOffset = start.offset;
    this.#applying = prepare(applier)
      .then((from) => applier.applyStream(from, () => this.#acknowledge()))
      .catch((error: Error) => this.#onApplyError(error));
  }

  #onApplyError(error: Error): void {
    this.#needsSnapshot = true;
    if (error instanceof ImportCancelled) return;
    const isTemporary = isRetryable(error);
    this.#report(
      isTemporary ? 'the import must start over from a new snapshot' : 'the import failed',
      error,
    );
    this.#link?.close();
    if (isTemporary || this.#isStopping) return;
    this.stop().catch(noop);
    this.#deps.onFailure(error.message);
  }

  async #stopApplier(): Promise<void> {
    this.#applier?.cancel();
    await this.#applying;
    await this.#applier?.spool.discard();
  }

  async #discardApplier(): Promise<void> {
    await this.#stopApplier();
    this.#applier = undefined;
    this.#syncedOffset = 0;
    this.#received = undefined;
    this.#progress.appliedOffset = 0;
    this.#needsSnapshot = false;
  }

  /** Logs a repeated error only once. */
  #report(summary: string, { message }: Error): void {
    if (message !== this.#progress.error)
      this.#node.system.log.warning(summary, { error: message });
    this.#progress.error = message;
  }
}

function isRetryable(error: unknown): boolean {
  return error instanceof UncertainWrite || isTransientError(error);
}
