/**
 * Output that is encoded only when the socket can take it. A large reply waits here as a flat list
 * of headers and values. The values are shared with their source where possible, so a reply that
 * repeats one value many times costs one pointer per repetition.
 *
 * Invariant: nothing in the backlog refers to borrowed bytes.
 */
import { isBytes, maxBorrowedBytes, pooledCopy } from '../../base/bytes.ts';
import { Fifo } from '../../base/fifo.ts';
import { AggregateHeader, Bulk, noReply, type Reply } from './reply.ts';
import { replyBytes } from './reply-size.ts';

/** Copying a shorter value again is cheaper than remembering its copy. */
const minSharedBytes = 256;

type Part = Buffer | BackloggedReply;

/** Large replies and the encoded chunks between them, in output order. */
export class Backlog {
  bytes = 0;
  readonly #parts = new Fifo<Part>();

  push(part: Part): void {
    this.#parts.push(part);
    this.bytes += part.length;
  }

  shift(): Part | undefined {
    const part = this.#parts.shift();
    this.bytes -= part?.length ?? 0;
    return part;
  }

  /** Puts back the remainder of the part that `shift` returned last. */
  unshift(part: Part): void {
    this.#parts.unshift(part);
    this.bytes += part.length;
  }
}

export class BackloggedReply {
  readonly protocol: 2 | 3;
  /** The estimated size of the remaining items. */
  length = 0;
  /** In reverse order, so that each item is released as soon as it is encoded. */
  readonly #items: Reply[] = [];
  readonly #copies = new Map<Buffer, Buffer>();
  readonly #heartbeat: () => void;

  constructor(reply: Reply, protocol: 2 | 3, heartbeat: () => void) {
    this.protocol = protocol;
    this.#heartbeat = heartbeat;
    this.#flatten(reply);
    this.#items.reverse();
    this.#copies.clear();
  }

  /** Removes and returns the next item to encode. */
  next(): Reply {
    const item = this.#items.pop();
    if (item === undefined) return noReply;
    this.length -= replyBytes(item);
    return item;
  }

  #flatten(reply: Reply): void {
    if (reply === null || typeof reply !== 'object' || reply instanceof Bulk) this.#add(reply);
    else if (isBytes(reply)) this.#add(this.#retain(reply));
    else if (!('kind' in reply)) this.#aggregate('array', reply);
    else if (reply.kind === 'replies') this.#flattenAll(reply.replies);
    else if ('items' in reply) this.#aggregate(reply.kind, reply.items);
    else if (!('entries' in reply)) this.#add(reply);
    else if (reply.kind === (this.protocol === 3 ? 'pairs' : 'grouped')) {
      this.#aggregate('array', reply.entries);
    } else {
      this.#add(new AggregateHeader('map', reply.entries.length));
      for (const entry of reply.entries) this.#flattenAll(entry);
    }
  }

  #aggregate(type: AggregateHeader['type'], items: readonly Reply[]): void {
    this.#add(new AggregateHeader(type, items.length));
    this.#flattenAll(items);
  }

  #flattenAll(items: readonly Reply[]): void {
    for (const item of items) this.#flatten(item);
  }

  #add(item: Reply): void {
    this.#heartbeat();
    this.#items.push(item);
    this.length += replyBytes(item);
  }

  #retain(bytes: Buffer): Buffer {
    if (bytes.length < minSharedBytes) return pooledCopy(bytes);
    if (isOwned(bytes)) return bytes;
    const copy = this.#copies.get(bytes) ?? pooledCopy(bytes);
    this.#copies.set(bytes, copy);
    return copy;
  }
}

/** Borrowed bytes are always a short view into a larger read buffer or cache slab. */
function isOwned(bytes: Buffer): boolean {
  return bytes.length > maxBorrowedBytes || bytes.length === bytes.buffer.byteLength;
}
