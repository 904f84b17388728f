/** The input of the linearizability checker: client requests, their replies and their timing. */

export interface Operation {
  /** Unique within one history. */
  readonly id: number;
  /** Identifies the connection. A WATCH applies only to transactions on the same connection. */
  readonly client: number;
  /** Index of the node that received the request. */
  readonly node: number;
  /** The command name in lower case, followed by its arguments. */
  readonly words: readonly string[];
  /** For EXEC, the queued commands. */
  readonly queue?: readonly (readonly string[])[];
  /** For EXEC, the watched keys. */
  readonly watched?: readonly string[];
  /** When the request was sent. All call and return times in a history are distinct. */
  readonly calledMs: number;
  /**
   * When the reply arrived. If absent, the operation may take effect at any time after its call.
   */
  readonly returnedMs?: number;
  /** Absent if the outcome is unknown: the operation took effect while in flight, or not at all. */
  readonly reply?: Reply;
}

/** A decoded reply. Status replies and bulk strings are both strings; errors start with `-`. */
export type Reply = string | number | null | readonly Reply[];

export function returnTimeOf({ returnedMs }: Operation): number {
  return returnedMs ?? Number.POSITIVE_INFINITY;
}

/** Formats an operation as one line of a failure report. */
export function formatOperation(operation: Operation, sinceMs = 0): string {
  const { client, node, words, queue, watched, calledMs, returnedMs, reply } = operation;
  const from = (calledMs - sinceMs).toFixed(3).padStart(9);
  const to = (returnedMs === undefined ? '?' : (returnedMs - sinceMs).toFixed(3)).padStart(9);
  const commands = queue === undefined ? [words] : [...queue, words];
  const commandTexts = commands.map(([name = '', ...args]) =>
    [name.toUpperCase(), ...args].join(' '),
  );
  const condition = watched?.length ? ` (watches ${watched.join(' ')})` : '';
  const replyText = reply === undefined ? '?' : JSON.stringify(reply);
  return `${from} ${to}  client ${client} at n${node + 1}  ${commandTexts.join('; ')}${condition} -> ${replyText}`;
}
