/**
 * The history of client requests and replies, which is the only input to the checkers. As in
 * Jepsen, it is stored one operation per line (NDJSON), but a line holds both the start and the end
 * time.
 */

/**
 * A `refused` operation was definitely not applied. An `uncertain` one may or may not have been
 * applied, and may still take effect later.
 */
export type Outcome = 'ok' | 'refused' | 'uncertain';

export interface Operation {
  /** Index of the node that received the request. */
  readonly node: number;
  readonly action: 'read' | 'write' | 'delete' | 'increment';
  /** The key, prefixed with the workload name and a colon. */
  readonly key: string;
  /** The written value, which is unique among the writes to this key. */
  readonly value?: string;
  /** The siblings that the client had read and that this write supersedes. */
  readonly seen?: readonly string[];
  /**
   * The values returned, with siblings ordered newest first. A delete that found nothing is a
   * no-op.
   */
  readonly found?: readonly string[];
  readonly outcome: Outcome;
  /** The error prefix. */
  readonly error?: string;
  /** Actual or scheduled send time, in milliseconds since the run started. */
  readonly atMs: number;
  readonly endMs: number;
}

export function isMutation({ action, found }: Operation): boolean {
  return action !== 'read' && found?.length !== 0;
}

export function toNdjson(operations: readonly Operation[]): string {
  return operations.map((one) => `${JSON.stringify(one)}\n`).join('');
}

/** Groups operations by key, ordered by send time. */
export function groupByKey(operations: readonly Operation[]): Map<string, Operation[]> {
  const keys = new Map<string, Operation[]>();
  for (const operation of operations.toSorted((a, b) => a.atMs - b.atMs)) {
    const row = keys.get(operation.key);
    if (row === undefined) keys.set(operation.key, [operation]);
    else row.push(operation);
  }
  return keys;
}
