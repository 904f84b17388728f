/** Applies the commands of a replication stream, batched by coordinator. */

import { RedisError } from '../../base/errors.ts';
import { hashableKey } from '../../base/hashable.ts';
import type { CommandContext } from '../../commands/core/command.ts';
import type { KeySelection } from '../../commands/load/key-selection.ts';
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
import { selectCommand } from '../../commands/replicaof/stream-selection.ts';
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
  /** Undefined if every command is applied as it is. */
  readonly #selection: KeySelection | undefined;

  constructor(call: CommandContext, writer: RingWriter, selection: KeySelection, db: number) {
    this.#selection = selection.words.length === 0 ? undefined : selection;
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
      if (args.length !== 2 || toKeyword(args[0]) !== 'select') return this.#select(args);
      this.db = parseClampedInteger(argument(args, 1));
      return [];
    } catch (error) {
      if (!(error instanceof RedisError)) throw error;
      throw new ImportFailure(`${describeCommand(args)} failed: ${error.message}`);
    }
  }

  #select(args: Args): readonly Args[] {
    const { commands } = this.#call;
    const selection = this.#selection;
    if (selection === undefined) return translateCommand(commands, args);
    // A module's commands name their key first, so excluding its keys also skips its commands.
    const [name, key] = args;
    const isUnknown = key !== undefined && commands.parent(name) === undefined;
    if (isUnknown && (selection.targetOf(this.db) === undefined || !selection.includes(key)))
      return [];
    return translateCommand(commands, args).flatMap((command) => {
      const selected = selectCommand(commands, selection, this.db, command);
      return selected === undefined ? [] : [selected];
    });
  }

  #toStep(args: Args): Step {
    // A command that concerns no database may arrive while the stream is in one that is not selected.
    const db = this.#selection ? (this.#selection.targetOf(this.db) ?? 0) : this.db;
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
