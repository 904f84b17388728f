/**
 * Wraps a promised cursor or snapshot so that it can be returned synchronously. Each call waits for
 * the promise.
 */
import type { Cursor, Snapshot } from '../storage.ts';

export function lateCursor(cursor: PromiseLike<Cursor>): Cursor {
  return {
    next: async (count) => (await cursor).next(count),
    close: () => closeLate(cursor),
  };
}

export function lateSnapshot(snapshot: PromiseLike<Snapshot>): Snapshot {
  return {
    get: async (key) => (await snapshot).get(key),
    cursor: (range) => lateCursor(snapshot.then((view) => view.cursor(range))),
    close: () => closeLate(snapshot),
  };
}

async function closeLate(view: PromiseLike<Cursor | Snapshot>): Promise<void> {
  const opened = await view.then(
    (it) => it,
    () => undefined,
  );
  await opened?.close();
}
