/**
 * Measures a reply without encoding it. The result is a lower bound for both protocols, so a reply
 * that fits within a limit is never rejected because of this estimate.
 */

import { isBytes } from '../../base/bytes.ts';
import { Bulk, type Reply } from './reply.ts';

/** The type marker and CRLF. */
const itemOverheadBytes = 3;
/** `$`, at least one digit, and two CRLFs. */
const bulkOverheadBytes = 6;

export function replyBytes(reply: Reply): number {
  if (reply instanceof Bulk) return bulkOverheadBytes + reply.text.length;
  if (isBytes(reply) || typeof reply === 'string') return bulkOverheadBytes + reply.length;
  if (reply === null || typeof reply !== 'object') return itemOverheadBytes;
  if (!('kind' in reply)) return itemOverheadBytes + totalBytes(reply);
  switch (reply.kind) {
    case 'simple':
    case 'error':
    case 'verbatim':
      return itemOverheadBytes + reply.text.length;
    case 'map':
    case 'pairs':
    case 'grouped':
      return reply.entries.reduce((sum, entry) => sum + totalBytes(entry), itemOverheadBytes);
    case 'set':
    case 'push':
      return itemOverheadBytes + totalBytes(reply.items);
    case 'replies':
      return totalBytes(reply.replies);
    case 'prepared':
      return replyBytes(reply.reply);
    case 'raw':
      return reply.bytes.length;
    case 'packed':
      return reply.replyBytes;
    case 'none':
      return 0;
    default:
      return itemOverheadBytes;
  }
}

function totalBytes(replies: readonly Reply[]): number {
  let bytes = 0;
  for (const reply of replies) bytes += replyBytes(reply);
  return bytes;
}

/** The number of items directly inside an aggregate; 0 for any other reply. */
export function itemCount(reply: Reply): number {
  if (reply === null || typeof reply !== 'object' || isBytes(reply)) return 0;
  if (!('kind' in reply)) return reply.length;
  switch (reply.kind) {
    case 'map':
    case 'pairs':
    case 'grouped':
      return 2 * reply.entries.length;
    case 'set':
    case 'push':
      return reply.items.length;
    case 'replies':
      return reply.replies.length;
    default:
      return 0;
  }
}
