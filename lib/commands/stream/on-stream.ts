/**
 * Handler wrappers for single-stream commands. As in Redis, arguments are parsed before the key is
 * read, so an argument error is reported regardless of the key's type.
 */
import { mapKey } from '../../base/bytes.ts';
import type { Reply } from '../../redis/resp/reply.ts';
import { changed, countLook, elementsAt, together } from '../collections/elements.ts';
import type { Call, Handler } from '../core/command.ts';
import { noteWrite } from '../keyspace/key-notes.ts';
import { streamEvent } from '../notifications/notifier.ts';
import { argument } from '../protocol/arguments.ts';
import { type Entry, Stream } from './stream.ts';
import { readId, type StreamId, shownId } from './stream-id.ts';

/** The context of a command that operates on one stream. */
export interface Visit {
  readonly call: Call;
  readonly key: Buffer;
  /** Emits a keyspace event for the stream. */
  tell(event: string): void;
}

type Reads<T> = (args: readonly Buffer[]) => T;
type Runs<T> = (stream: Stream, request: T, visit: Visit) => Reply;

/** Creates the handler of a read-only stream command. `keyAt` is the index of the key argument. */
export function onStream<T>(read: Reads<T>, run: Runs<T>, keyAt = 1): Handler {
  return together(
    (args) => args.slice(keyAt, keyAt + 1),
    (call, args) => {
      const request = read(args);
      const key = argument(args, keyAt);
      const stream = streamAt(call, key);
      countLook(call, key, stream.isThere);
      return run(stream, request, visitOf(call, key, stream));
    },
  );
}

/** Like `streamReadHandler`, for a command that may modify the stream. */
export function changesStream<T>(read: Reads<T>, run: Runs<T>, keyAt = 1): Handler {
  return together(
    (args) => args.slice(keyAt, keyAt + 1),
    (call, args) => {
      const request = read(args);
      const key = argument(args, keyAt);
      noteWrite(call, call.session.db, key);
      const stream = streamAt(call, key);
      return run(stream, request, visitOf(call, key, stream));
    },
  );
}

/** Throws WRONGTYPE if the key is not a stream. */
export function streamAt(call: Call, key: Buffer): Stream {
  return new Stream(elementsAt(call, key, 'stream'));
}

export function visitOf(call: Call, key: Buffer, { elements }: Stream): Visit {
  return { call, key, tell: (event) => changed(call, key, streamEvent(event), elements) };
}

/** Returns an argument as a group or consumer name. */
export function nameAt(args: readonly Buffer[], at: number): string {
  return mapKey(argument(args, at));
}

export function entryReply({ id, fields }: Entry): Reply {
  return [shownId(id), fields];
}

/** A no-op parser, for commands that check the key before parsing their arguments. */
export const asTheyAre: Reads<readonly Buffer[]> = (args) => args;

export function readIds(args: readonly Buffer[], from: number): readonly StreamId[] {
  return args.slice(from).map((id) => readId(id));
}
