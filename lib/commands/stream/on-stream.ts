/**
 * How commands on one stream run. Their arguments are read before the key is looked at, so a
 * mistake in them is told whatever the key holds, as in Redis.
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

/** A command in the hands of one stream. */
export interface Visit {
  readonly call: Call;
  readonly key: Buffer;
  /** Tells of a change by its keyspace event. */
  tell(event: string): void;
}

type Reads<T> = (args: readonly Buffer[]) => T;
type Runs<T> = (stream: Stream, request: T, visit: Visit) => Reply;

/** `keyAt`: which argument is the key. */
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

/** As `onStream`, for a command that may change the stream. */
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

/** Throws if the key holds something else. */
export function streamAt(call: Call, key: Buffer): Stream {
  return new Stream(elementsAt(call, key, 'stream'));
}

export function visitOf(call: Call, key: Buffer, { elements }: Stream): Visit {
  return { call, key, tell: (event) => changed(call, key, streamEvent(event), elements) };
}

/** The argument as the name of a group or a consumer. */
export function nameAt(args: readonly Buffer[], at: number): string {
  return mapKey(argument(args, at));
}

export function entryReply({ id, fields }: Entry): Reply {
  return [shownId(id), fields];
}

/** For commands that look at the key before their arguments. */
export const asTheyAre: Reads<readonly Buffer[]> = (args) => args;

export function readIds(args: readonly Buffer[], from: number): readonly StreamId[] {
  return args.slice(from).map((id) => readId(id));
}
