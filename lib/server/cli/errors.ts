/** The tool's exit codes and expected failures. */

export const exitCodes = {
  ok: 0,
  /** The operation failed, or a check found a problem. */
  failed: 1,
  usage: 2,
  /** A server could not be reached, or it rejected the credentials. */
  connection: 3,
  timeout: 4,
  /** Part of the ring's data has no quorum. */
  unavailable: 5,
  notConfirmed: 6,
  /** `verify` found no difference, but some keys kept changing. */
  inconclusive: 7,
} as const;

export type Outcome = keyof typeof exitCodes;

/** A failure that is reported as one line, without a stack trace. */
export class ToolError extends Error {
  readonly outcome: Outcome;

  constructor(message: string, outcome: Outcome = 'failed') {
    super(message);
    this.outcome = outcome;
  }
}

/** The network or the server's process failed, so a new connection may succeed. */
export class LinkError extends ToolError {
  constructor(message: string) {
    super(message, 'connection');
  }
}

/** An error reply. */
export class ServerError extends ToolError {
  readonly reply: string;
  /** The first word of the reply, such as `WRONGTYPE`. */
  readonly prefix: string;

  constructor(address: string, reply: string) {
    const [prefix = ''] = reply.split(' ', 1);
    const isDenied = ['NOAUTH', 'WRONGPASS', 'DENIED'].includes(prefix);
    super(`${address} replied: ${reply}`, isDenied ? 'connection' : 'failed');
    this.reply = reply;
    this.prefix = prefix;
  }
}

/** True for the failures that a restarting or overloaded server causes. */
export function isTemporary(error: unknown): error is ToolError {
  const prefixes = ['LOADING', 'CLUSTERDOWN', 'UNAVAILABLE', 'UNCERTAIN', 'TRYAGAIN', 'BUSY'];
  return (
    error instanceof LinkError || (error instanceof ServerError && prefixes.includes(error.prefix))
  );
}
