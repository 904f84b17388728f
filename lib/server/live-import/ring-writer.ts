/**
 * Writes a live import to the ring (rule: import without repetition). A refused write is retried,
 * because it had no effect. An uncertain one throws, unless it replaces whole keys.
 */

import type { CommandContext } from '../../commands/core/command.ts';
import {
  batchGroupOf,
  runInternal,
  runInternalBatch,
} from '../../commands/replay/internal-batch.ts';
import { withNewSession } from '../../commands/replay/internal-context.ts';
import type { Args } from '../../commands/replay/replay-table.ts';
import { ImportFailure, UncertainWrite } from '../../commands/replicaof/import-errors.ts';
import { describeCommand } from '../../commands/replicaof/stream-commands.ts';
import { ErrorReply, type Reply } from '../../redis/resp/reply.ts';

/** How long an uncertain RESTORE waits for all owners before the import starts over without them. */
const maxOwnerWaitMs = 30_000;

const libraryNotFound = 'ERR Library not found';

export class RingWriter {
  readonly #call: CommandContext;
  readonly #backOff: (reason: string) => Promise<void>;

  /** `backOff` is awaited before each retry, and throws to cancel it. */
  constructor(call: CommandContext, backOff: (reason: string) => Promise<void>) {
    this.#call = call;
    this.#backOff = backOff;
  }

  /** Runs commands in order: as one transaction if a node can, and otherwise one by one. */
  async run(db: number, commands: readonly Args[]): Promise<readonly Reply[]> {
    const [first = []] = commands;
    for (;;) {
      const result = await runInternalBatch(this.#call, db, commands);
      if (!(result instanceof ErrorReply)) return checkReplies(commands, result);
      throwUnlessRefused(first, result);
      const keys = commands.flatMap((args) => this.#keysOf(args));
      const canSplit = !this.#canRun(db, keys) && keys.every((key) => this.#canRun(db, [key]));
      if (canSplit && commands.length > 1) return this.#runEach(db, commands);
      await this.#backOff(result.text);
    }
  }

  /** Runs a command that cannot be part of a batch. */
  async runAlone(db: number, args: Args): Promise<void> {
    for (;;) {
      const reply = await runInternal(this.#call, db, args);
      // Each shard of a cluster deletes the same library.
      if (!(reply instanceof ErrorReply) || reply.text === libraryNotFound) return;
      throwUnlessRefused(args, reply);
      await this.#backOff(reply.text);
    }
  }

  /**
   * Runs RESTORE ... REPLACE commands. Repeating one is safe only if it supersedes the first
   * attempt, which any one owner may hold. The retry therefore reads from all owners.
   */
  async restore(db: number, commands: readonly Args[]): Promise<readonly Reply[]> {
    const { clock } = this.#call.deps.system;
    let writer: RingWriter = this;
    for (;;) {
      try {
        return await writer.run(db, commands);
      } catch (error) {
        if (!(error instanceof UncertainWrite) || writer !== this) throw error;
        const deadlineMs = clock.monotonicMs() + maxOwnerWaitMs;
        const call = withNewSession(this.#call, db);
        call.session.r = call.coordinator.quorum(db).n;
        writer = new RingWriter(call, (reason) =>
          clock.monotonicMs() < deadlineMs ? this.#backOff(reason) : Promise.reject(error),
        );
        await this.#backOff(error.message);
      }
    }
  }

  async #runEach(db: number, commands: readonly Args[]): Promise<readonly Reply[]> {
    const replies: Reply[] = [];
    for (const args of commands) replies.push(...(await this.run(db, [args])));
    return replies;
  }

  #keysOf(args: Args): Args {
    return this.#call.commands.find(args)?.keysOf(args) ?? [];
  }

  #canRun(db: number, keys: Args): boolean {
    return batchGroupOf(this.#call, db, keys) !== undefined;
  }
}

/** The commands succeeded on the source, so an error means that the ring's data now differs. */
function checkReplies(commands: readonly Args[], result: Reply): readonly Reply[] {
  const replies: readonly Reply[] = Array.isArray(result) ? result : [];
  for (const [at, args] of commands.entries()) {
    const reply = replies[at];
    if (reply === undefined) throw new UncertainWrite(`${describeCommand(args)} had no reply`);
    if (!(reply instanceof ErrorReply)) continue;
    throwUnlessRefused(args, reply);
    // The later commands of the batch have run, so this one cannot be retried in order.
    throw new UncertainWrite(reply.text);
  }
  return replies;
}

const refusalCodes = new Set([
  'unavailable',
  'not-coordinator',
  'not-writable',
  'busy',
  'stale-layout',
]);

function throwUnlessRefused(args: Args, { code = 'other', text }: ErrorReply): void {
  if (code === 'uncertain' || code === 'corrupt') throw new UncertainWrite(text);
  if (!refusalCodes.has(code)) throw new ImportFailure(`${describeCommand(args)} failed: ${text}`);
}
