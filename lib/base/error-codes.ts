/**
 * Typed error codes. Callers decide whether to retry, reroute or give up by these, never by the
 * message. Errors cross the network as text, and this file alone translates that text to a code.
 */

export type ErrorCode =
  /** Too few nodes were reachable. Nothing was written. */
  | 'unavailable'
  /** This node is no longer the coordinator. Nothing was written, so the sender may reroute. */
  | 'not-coordinator'
  /** Ordered commit cannot run the request. Nothing was written. */
  | 'needs-direct'
  /** The write may or may not have been applied. */
  | 'uncertain'
  /** The disk is full or has failed. Nothing was written. */
  | 'not-writable'
  /** The only copy of the record fails its checksum. */
  | 'corrupt'
  /** The peer is overloaded or still starting. The request can be retried there. */
  | 'busy'
  /** The peer has no handler for the message, because it is still starting or runs an older release. */
  | 'no-handler'
  /** The peer rejected a whole message, so the error is not the result of a command in it. */
  | 'message-rejected'
  /** The reply exceeds the maximum frame size. The request ran, so its writes may be committed. */
  | 'reply-too-large'
  /** The request was routed with an outdated ring layout. */
  | 'stale-layout'
  /** A transaction was rolled back because of the keys or the resources that it used. */
  | 'aborted'
  /** The sender is not a member of the receiver's ring. */
  | 'not-member'
  /** Another process is running with the sender's node ID. */
  | 'duplicate-node'
  /** The sender's disk lacks data that it had synced before, as after restoring a backup. */
  | 'stale-disk'
  | 'wrong-type'
  | 'no-group'
  | 'already-exists'
  /** Any other error with the prefix ERR. */
  | 'generic'
  | 'other';

/** Peers recognize these errors by their wording, which therefore must not change. */
export const peerErrorTexts = {
  notCoordinator: 'CLUSTERDOWN this node does not coordinate at the moment',
  needsDirectCommit: 'CLUSTERDOWN the request needs a direct commit',
  notMember: 'ERR you are no member of this ring',
  /** A prefix, which is followed by the number of the message kind. */
  noHandler: 'ERR unknown request kind',
  replyTooLarge: 'ERR the reply exceeds the maximum frame size',
  duplicateNode: 'TWIN another process runs under your id',
  staleDisk: 'OLDDISK your disk lacks what an earlier process of yours had synced',
  /** The end of the message when a transaction exceeds its time, memory or write limit. */
  rolledBack: 'has changed nothing',
} as const;

const codesByPrefix: ReadonlyMap<string, ErrorCode> = new Map([
  ['CLUSTERDOWN', 'unavailable'],
  ['UNAVAILABLE', 'unavailable'],
  ['UNCERTAIN', 'uncertain'],
  ['MISCONF', 'not-writable'],
  ['BUSY', 'busy'],
  ['STALE', 'stale-layout'],
  ['CROSSSLOT', 'aborted'],
  ['TRYAGAIN', 'aborted'],
  ['TWIN', 'duplicate-node'],
  ['OLDDISK', 'stale-disk'],
  ['WRONGTYPE', 'wrong-type'],
  ['NOGROUP', 'no-group'],
  ['BUSYKEY', 'already-exists'],
  ['ERR', 'generic'],
]);

/** Returns the first word of a RESP error. */
export function errorPrefix(text: string): string {
  const space = text.indexOf(' ');
  return space < 0 ? text : text.slice(0, space);
}

export function withoutPrefix(text: string): string {
  return text.slice(errorPrefix(text).length + 1);
}

/** The code of an error that was created without a more specific one. */
export function defaultErrorCode(text: string): ErrorCode {
  return codesByPrefix.get(errorPrefix(text)) ?? 'other';
}

/** Recovers the code of an error that a peer sent. */
export function decodeErrorCode(text: string): ErrorCode {
  if (text === peerErrorTexts.notCoordinator) return 'not-coordinator';
  if (text === peerErrorTexts.needsDirectCommit) return 'needs-direct';
  if (text === peerErrorTexts.notMember) return 'not-member';
  if (text === peerErrorTexts.replyTooLarge) return 'reply-too-large';
  if (text.startsWith(peerErrorTexts.noHandler)) return 'no-handler';
  const code = defaultErrorCode(text);
  if (code !== 'generic') return code;
  if (/^ERR Library \S+ already exists$/.test(text)) return 'already-exists';
  const hitLuaLimit = /stack overflow|not enough memory/.test(text);
  return hitLuaLimit || text.endsWith(peerErrorTexts.rolledBack) ? 'aborted' : code;
}
