/**
 * Handler wrappers for single-stream commands. As in Redis, arguments are parsed before the key is
 * read, so an argument error is reported regardless of the key's type.
 */

import { mapKey } from '../../base/bytes.ts';
import type { Reply } from '../../redis/resp/reply.ts';
import {
  atomicOnKeys,
  countKeyLookup,
  elementsAt,
  notifyCollectionChanged,
} from '../collections/elements.ts';
import type { CommandContext, Handler } from '../core/command.ts';
import { recordWriteForWait } from '../keyspace/key-effects.ts';
import { streamEvent } from '../notifications/notifier.ts';
import { argument } from '../protocol/arguments.ts';
import { Stream, type StreamEntry } from './stream.ts';
import { formatStreamId, parseStreamId, type StreamId } from './stream-id.ts';

/** The context of a command that operates on one stream. */
export interface StreamContext {
  readonly call: CommandContext;
  readonly key: Buffer;
  /** Emits a keyspace event for the stream. */
  notify(event: string): void;
}

type ArgumentParser<T> = (args: readonly Buffer[]) => T;
type StreamOperation<T> = (stream: Stream, request: T, context: StreamContext) => Reply;

/** Creates the handler of a read-only stream command. `keyAt` is the index of the key argument. */
export function streamReadHandler<T>(
  parse: ArgumentParser<T>,
  run: StreamOperation<T>,
  keyAt = 1,
): Handler {
  return atomicOnKeys(
    (args) => args.slice(keyAt, keyAt + 1),
    (call, args) => {
      const request = parse(args);
      const key = argument(args, keyAt);
      const stream = openStream(call, key);
      countKeyLookup(call, key, stream.exists);
      return run(stream, request, createStreamContext(call, key, stream));
    },
  );
}

/** Like `streamReadHandler`, for a command that may modify the stream. */
export function streamWriteHandler<T>(
  parse: ArgumentParser<T>,
  run: StreamOperation<T>,
  keyAt = 1,
): Handler {
  return atomicOnKeys(
    (args) => args.slice(keyAt, keyAt + 1),
    (call, args) => {
      const request = parse(args);
      const key = argument(args, keyAt);
      recordWriteForWait(call, call.session.db, key);
      const stream = openStream(call, key);
      return run(stream, request, createStreamContext(call, key, stream));
    },
  );
}

/** Throws WRONGTYPE if the key is not a stream. */
export function openStream(call: CommandContext, key: Buffer): Stream {
  return new Stream(elementsAt(call, key, 'stream'));
}

export function createStreamContext(
  call: CommandContext,
  key: Buffer,
  { elements }: Stream,
): StreamContext {
  return {
    call,
    key,
    notify: (event) => notifyCollectionChanged(call, key, streamEvent(event), elements),
  };
}

/** The number that identifies this node in the stream's IDs and entries. */
export function localWriter({ coordinator, session }: CommandContext, key: Buffer): number {
  return coordinator.preferenceIndex(session.db, key);
}

/** Returns an argument as a group or consumer name. */
export function nameArgument(args: readonly Buffer[], at: number): string {
  return mapKey(argument(args, at));
}

export function streamEntryReply({ id, fields }: StreamEntry): Reply {
  return [formatStreamId(id), fields];
}

/** A no-op parser, for commands that check the key before parsing their arguments. */
export const rawArguments: ArgumentParser<readonly Buffer[]> = (args) => args;

export function parseStreamIds(args: readonly Buffer[], from: number): readonly StreamId[] {
  return args.slice(from).map((id) => parseStreamId(id));
}
