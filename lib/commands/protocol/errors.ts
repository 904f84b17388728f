/**
 * Converts command failures to error replies. A handler throws or rejects with a RedisError, whose
 * text becomes the reply. The storage layer throws StoreErrors, which are translated here. Any
 * other error is a bug and stops the node.
 */

import { withoutPrefix } from '../../base/error-codes.ts';
import { isUnavailable, RedisError, StoreError, type StoreErrorCode } from '../../base/errors.ts';
import { ErrorReply } from '../../redis/resp/reply.ts';

export const outOfMemoryError = "OOM command not allowed when used memory > 'maxmemory'.";
export const noAuthError = 'NOAUTH Authentication required.';
export const notAllowedInMultiError = 'ERR Command not allowed inside a transaction';
export const execAbortError = 'EXECABORT Transaction discarded because of previous errors.';
export const clusterDisabledError = 'ERR This instance has cluster support disabled';

/** Returns the cluster-mode error for a command that needs more than one database. */
export function notAllowedInClusterError(command: string): string {
  return `ERR ${command} is not allowed in cluster mode`;
}

export function notAllowedWhileSubscribedError(command: string): string {
  return (
    `ERR Can't execute '${command}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / ` +
    'RESET are allowed in this context'
  );
}

/** Redis truncates the text that it quotes from an unknown command to this length. */
const maxQuotedBytes = 128;

export function wrongArgumentCount(command: string): string {
  return `ERR wrong number of arguments for '${command}' command`;
}

const noReplicas =
  'master-replica replication is not supported; the ring stores N copies of each key';

/**
 * Explanations for unsupported Redis commands. The error still says "unknown command", because
 * clients rely on that text to fall back.
 */
const unsupportedCommands: ReadonlyMap<string, string> = new Map([
  ['swapdb', 'databases cannot be swapped: the database number is part of each stored key'],
  ['migrate', 'use DUMP and RESTORE'],
  ['sentinel', 'Sentinel clients connect to sentinel-port'],
  ['failover', noReplicas],
  ['psync', noReplicas],
]);

/**
 * Formats the "unknown command" error. As in Redis, every quoted argument is followed by a space,
 * even the last.
 */
export function unknownCommand(args: readonly Buffer[]): string {
  let quoted = '';
  let quotedBytes = 0;
  for (const argument of args.slice(1)) {
    if (quotedBytes >= maxQuotedBytes) break;
    const truncated = argument.subarray(0, maxQuotedBytes - quotedBytes);
    quoted += `'${truncated}' `;
    quotedBytes += truncated.length + 3;
  }
  const name = truncate(args[0]);
  const reason = unsupportedCommands.get(name.toLowerCase());
  const text = `ERR unknown command '${name}', with args beginning with: ${quoted}`;
  return reason === undefined ? text : `${text}(${reason})`;
}

export function unknownSubcommand(parent: string, subcommand: Buffer | undefined): string {
  return `ERR unknown subcommand '${truncate(subcommand)}'. Try ${parent.toUpperCase()} HELP.`;
}

/** Formats the error for a subcommand with invalid arguments. */
export function wrongSubcommand(parent: string, subcommand: Buffer | undefined): string {
  const name = truncate(subcommand);
  return (
    `ERR unknown subcommand or wrong number of arguments for '${name}'. ` +
    `Try ${parent.toUpperCase()} HELP.`
  );
}

function truncate(text: Buffer | undefined): string {
  return text?.subarray(0, maxQuotedBytes).toString() ?? '';
}

const corruptRecordError =
  'UNAVAILABLE need 1 replica, 0 usable: the record is corrupt on this node';

const storeErrorTexts: { readonly [code in StoreErrorCode]: (reason: string) => string } = {
  locked: dataDirectoryError,
  'cannot-open': dataDirectoryError,
  format: dataDirectoryError,
  corrupt: () => corruptRecordError,
  fenced: dataDirectoryError,
  unknown: () => 'UNCERTAIN acknowledged by 0 of 1, the disk failed during the write',
  full: dataDirectoryError,
  io: (reason) => `ERR failed to read from storage: ${reason}`,
  closed: () => 'ERR server is shutting down',
};

function dataDirectoryError(reason: string): string {
  return (
    `MISCONF Errors writing to the data directory: ${reason}. Writes are refused until ` +
    'it has been reopened and checked; reads are still served'
  );
}

/** An error reply from the node that ran a forwarded command. It reaches the client verbatim. */
export class RelayedError extends RedisError {
  constructor({ text, code }: ErrorReply) {
    super(text, code);
  }
}

/** The error reply of a command in a transaction that another node has committed. */
export class RelayedResult extends RelayedError {
  override get isResult(): boolean {
    return true;
  }
}

/** Converts an expected failure to a reply. Anything else is a bug, and is rethrown. */
export function toErrorReply(error: unknown): ErrorReply {
  if (error instanceof RedisError) return new ErrorReply(clientText(error), false, error.code);
  if (!(error instanceof StoreError)) throw error;
  const text = storeErrorTexts[error.code](error.message);
  return new ErrorReply(text, false, error.code === 'corrupt' ? 'corrupt' : undefined);
}

/**
 * Peers use the prefix CLUSTERDOWN for a single refused request. Clients get UNAVAILABLE, because
 * their libraries react to CLUSTERDOWN by repeating whole pipelines (`error-prefixes.ts`).
 */
function clientText(error: RedisError): string {
  if (error instanceof RelayedError || !isUnavailable(error)) return error.message;
  if (error.code === 'not-coordinator') {
    return 'UNAVAILABLE the coordinator is changing; nothing was written, so it is safe to retry';
  }
  return `UNAVAILABLE ${withoutPrefix(error.message)}`;
}
