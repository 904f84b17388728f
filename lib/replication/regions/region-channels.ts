/**
 * Passes published messages on to the other regions, at most once, if their channel matches one of the
 * `region-channels`.
 *
 *   message  u8 1 for a sharded channel, or 0 | length-prefixed channel | payload
 */

import { ByteReader } from '../../base/byte-reader.ts';
import { ByteWriter } from '../../base/byte-writer.ts';
import { emptyBytes } from '../../base/bytes.ts';
import { globMatches } from '../../base/glob.ts';
import { noop } from '../../base/maybe-promise.ts';
import type { PubSub } from '../../cluster/pubsub/pubsub.ts';
import { linkKinds } from '../../cluster/regions/link-messages.ts';
import { readFlag } from '../../cluster/regions/region-codec.ts';
import type { RegionLinks } from '../../cluster/regions/region-links.ts';

export interface RegionMessage {
  readonly kind: 'channel' | 'shard';
  readonly channel: Buffer;
  readonly message: Buffer;
}

/** Messages are dropped beyond these limits, so that they leave room for the records on a slow link. */
const maxMessagesInFlight = 10_000;
const maxBytesInFlight = 16 * 1024 * 1024;

export class RegionChannels {
  patterns: readonly Buffer[] = [];
  /** Number of messages that a region has not confirmed, since startup. */
  dropped = 0;
  readonly #links: Pick<RegionLinks, 'handle' | 'remotes'>;
  readonly #inFlight = new WeakMap<object, { messages: number; bytes: number }>();

  constructor(links: Pick<RegionLinks, 'handle' | 'remotes'>) {
    this.#links = links;
  }

  start(pubsub: Pick<PubSub, 'publish'>): void {
    this.#links.handle(linkKinds.publish, ({ body }) => {
      const { kind, channel, message } = decodeRegionMessage(body);
      pubsub.publish(kind, channel, message);
      return emptyBytes;
    });
  }

  /** The buffers may be borrowed. */
  forward(published: RegionMessage): void {
    if (!this.patterns.some((pattern) => globMatches(pattern, published.channel))) return;
    const body = encodeRegionMessage(published);
    for (const remote of this.#links.remotes) {
      const load = this.#inFlight.get(remote) ?? { messages: 0, bytes: 0 };
      this.#inFlight.set(remote, load);
      if (load.messages >= maxMessagesInFlight || load.bytes >= maxBytesInFlight) {
        this.dropped += 1;
        continue;
      }
      load.messages += 1;
      load.bytes += body.length;
      const end = (): void => {
        load.messages -= 1;
        load.bytes -= body.length;
      };
      const sent = remote.call(linkKinds.publish, body);
      sent.listen(end, end);
      sent.listen(noop, () => {
        this.dropped += 1;
      });
    }
  }
}

export function encodeRegionMessage({ kind, channel, message }: RegionMessage): Buffer {
  const writer = new ByteWriter(8 + channel.length + message.length).byte(Number(kind === 'shard'));
  return writer.lengthPrefixed(channel).bytes(message).finish();
}

export function decodeRegionMessage(body: Buffer): RegionMessage {
  const reader = new ByteReader('a published message', body);
  const kind = readFlag(reader) ? 'shard' : 'channel';
  return { kind, channel: reader.bytes(reader.varint()), message: reader.rest() };
}
