/** Applies the commands of a replication stream, batched by coordinator. */

import { RedisError } from '../../base/errors.ts';
import { hashableKey } from '../../base/hashable.ts';
import type { CommandContext } from '../../commands/core/command.ts';
import { argument, parseClampedInteger } from '../../commands/protocol/arguments.ts';
import {
  batchGroupOf,
  maxBatchBytes,
  maxBatchCommands,
  runInternal,
} from '../../commands/replay/internal-batch.ts';
import { type Args, toKeyword } from '../../commands/replay/replay-table.ts';
import { ImportFailure } from '../../commands/replicaof/import-errors.ts';
import {
  describeCommand,
  isPublish,
  translateCommand,
} from '../../commands/replicaof/stream-commands.ts';
import type { RingWriter } from './ring-writer.ts';
import { type Dependencies, scheduleRounds } from './schedule-core.ts';

interface Step extends Dependencies {
  readonly db: number;
  readonly args: Args;
}

export class StreamReplay {
  /** The database that the stream has selected. */
  db: number;
  readonly #call: CommandContext;
  readonly #writer: RingWriter;

  constructor(call: CommandContext, writer: RingWriter, db: number) {
    this.#call = call;
    this.#writer = writer;
    this.db = db;
  }

  /** If a command is unsupported, applies the ones before it and then throws. */
  async apply(commands: readonly Args[]): Promise<void> {
    const steps: Step[] = [];
    const messages: Args[] = [];
    try {
      for (const args of commands) {
        for (const command of this.#translate(args)) {
          if (isPublish(toKeyword(command[0]))) messages.push(command);
          else steps.push(this.#toStep(command));
        }
      }
    } finally {
      await this.#run(steps);
    }
    await Promise.all(messages.map((args) => runInternal(this.#call, 0, args)));
  }

  #translate(args: Args): readonly Args[] {
    try {
      if (args.length !== 2 || toKeyword(args[0]) !== 'select')
        return translateCommand(this.#call.commands, args);
      this.db = parseClampedInteger(argument(args, 1));
      return [];
    } catch (error) {
      if (!(error instanceof RedisError)) throw error;
      throw new ImportFailure(`${describeCommand(args)} failed: ${error.message}`);
    }
  }

  #toStep(args: Args): Step {
    const { db } = this;
    const { commands, deps } = this.#call;
    if (db < 0 || db >= deps.settings.number('databases'))
      throw new ImportFailure(`the source uses database ${db}: increase the databases setting`);
    const entry = commands.find(args);
    const keys = entry?.keysOf(args) ?? [];
    if (keys.length === 0 || entry?.isScript || usesUndeclaredKeys(entry?.name, args))
      return { db, args, lane: undefined, keys: undefined };
    const group = batchGroupOf(this.#call, db, keys);
    // Dependencies ignore the database, because MOVE and COPY write to another one.
    return { db, args, lane: group && `${db} ${group}`, keys: keys.map(hashableKey) };
  }

  async #run(steps: readonly Step[]): Promise<void> {
    for (const lanes of scheduleRounds(steps)) {
      // No write may still be in flight when a failure is handled.
      const results = await Promise.allSettled(lanes.map((lane) => this.#runLane(lane)));
      for (const result of results) if (result.status === 'rejected') throw result.reason;
    }
  }

  async #runLane(lane: readonly Step[]): Promise<void> {
    let batch: Args[] = [];
    let bytes = 0;
    for (const step of lane) {
      if (step.keys === undefined) return this.#writer.runAlone(step.db, step.args);
      batch.push(step.args);
      for (const { length } of step.args) bytes += length;
      if (batch.length < maxBatchCommands && bytes < maxBatchBytes && step !== lane.at(-1))
        continue;
      await this.#writer.run(step.db, batch);
      batch = [];
      bytes = 0;
    }
  }
}

function usesUndeclaredKeys(name: string | undefined, args: Args): boolean {
  return (
    name === 'trimslots' || (name === 'sort' && args.slice(2).some((word) => word.includes('*')))
  );
}
