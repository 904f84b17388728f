/**
 * Wraps a promised cursor or snapshot so that it can be returned synchronously. Each call waits for
 * the promise.
 */
import type { Cursor, Snapshot } from '../storage.ts';

export function deferredCursor(cursor: PromiseLike<Cursor>): Cursor {
  return {
    next: async (count) => (await cursor).next(count),
    close: () => closeWhenReady(cursor),
  };
}

export function deferredSnapshot(snapshot: PromiseLike<Snapshot>): Snapshot {
  return {
    get: async (key) => (await snapshot).get(key),
    cursor: (range) => deferredCursor(snapshot.then((view) => view.cursor(range))),
    close: () => closeWhenReady(snapshot),
  };
}

async function closeWhenReady(view: PromiseLike<Cursor | Snapshot>): Promise<void> {
  const opened = await view.then(
    (it) => it,
    () => undefined,
  );
  await opened?.close();
}
