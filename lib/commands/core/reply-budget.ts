/**
 * Applies the hard `client-output-buffer-limit` while a reply is being built. A client whose reply
 * exceeds the limit is going to be disconnected, so the rest of that reply is never materialized.
 */
import { oversizedReply, PackedReply, type Reply } from '../../redis/resp/reply.ts';
import { encodeReply } from '../../redis/resp/reply-codec.ts';
import { itemCount, replyBytes } from '../../redis/resp/reply-size.ts';
import { outputLimit } from '../settings/settings.ts';
import type { CommandContext, CommandEntry } from './command.ts';

/** Smaller replies are simply built. The connection applies the limit to them. */
const uncheckedBytes = 4 * 1024 * 1024;
/** A low limit on this node must not disconnect the clients of other nodes, or fail a dump. */
const minForwardedBytes = 1024 ** 3;
/** With items smaller than this, the objects of a reply are a large part of its memory. */
const maxPackedItemBytes = 256;

export class ReplyBudget {
  isExceeded = false;
  readonly #call: CommandContext;
  #bytes = 0;
  #maxBytes: number | undefined;

  constructor(call: CommandContext) {
    this.#call = call;
  }

  /** Counts one item of the reply and returns it, or returns null once the limit is exceeded. */
  admit(item: Reply): Reply {
    this.#bytes += replyBytes(item);
    if (item === oversizedReply) this.isExceeded = true;
    else if (this.#bytes > uncheckedBytes) {
      this.#maxBytes ??= maxBytesFor(this.#call);
      this.isExceeded ||= this.#bytes > this.#maxBytes;
    }
    return this.isExceeded ? null : item;
  }

  /** Like `admit` for a command in a transaction. Packs replies that have many small items. */
  admitReplyOf({ row }: CommandEntry, reply: Reply): Reply {
    const before = this.#bytes;
    const admitted = this.admit(reply);
    // Replies of scripts and subscriptions can have shapes that the codec rejects.
    const isData = row.group !== 'scripting' && row.group !== 'pubsub';
    if (before <= uncheckedBytes || !isData || isReadByServer(this.#call)) return admitted;
    const bytes = this.#bytes - before;
    if (bytes >= itemCount(admitted) * maxPackedItemBytes) return admitted;
    return new PackedReply(encodeReply(admitted, this.#call.deps.health.heartbeat), bytes);
  }

  /** True if the command has no effect other than a reply that would be discarded. */
  skips({ row, isScript }: CommandEntry): boolean {
    return this.isExceeded && !isScript && row.flags.includes('readonly');
  }

  /** Returns the finished reply, or `oversizedReply` if any of its items was discarded. */
  finish(reply: Reply): Reply {
    return this.isExceeded ? oversizedReply : reply;
  }
}

/** True if a dump or an import on this node examines the replies. */
function isReadByServer({ session }: CommandContext): boolean {
  return session.id === 0 && !session.isRemote;
}

function maxBytesFor({ deps, session }: CommandContext): number {
  // Replies to a script do not go to the client. The memory limit of scripts covers them.
  if (session.caller !== undefined) return Number.POSITIVE_INFINITY;
  const { hardBytes } = outputLimit(deps.settings, 'normal');
  const isInternal = session.id === 0;
  return session.isRemote || isInternal ? Math.max(hardBytes, minForwardedBytes) : hardBytes;
}
