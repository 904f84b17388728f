/**
 * Tracks the current and previous boot nonce of each peer. Every process picks a random nonce and
 * sends it in its pings. After a clean shutdown, a node may reuse its epoch only if a peer confirms
 * that the process that wrote the shutdown marker was its immediate predecessor
 * (rule: actor lifetime). Otherwise the data directory might be an old copy.
 *
 *   recall  u48 sender's nonce -> u48 its previous nonce, or 0
 */
import { CodecError } from '../../base/byte-reader.ts';
import { allocPooled, readU48, writeU48 } from '../../base/bytes.ts';
import { Deferred } from '../../base/maybe-promise.ts';
import { peerKinds } from '../transport/peer-messages.ts';
import type { PeerId, Transport } from '../transport/transport.ts';

interface NonceHistory {
  current: number;
  /** The previous boot nonce, or 0 if none is known. */
  previous: number;
}

const nonceBytes = 6;
const recallTimeoutMs = 1000;

export class BootNonces {
  readonly #transport: Transport;
  readonly #ownNonce: number;
  readonly #known = new Map<PeerId, NonceHistory>();

  /** `isMember` restricts which peers are queried and answered. */
  constructor(transport: Transport, ownNonce: number) {
    this.#transport = transport;
    this.#ownNonce = ownNonce;
  }

  start(): void {
    this.#transport.handle(peerKinds.recallNonce, ({ from, body }) => {
      if (body.length !== nonceBytes) throw new CodecError('a boot nonce has the wrong length');
      this.record(from, readU48(body, 0));
      return nonceBody(this.#historyOf(from).previous);
    });
  }

  /** Records a peer's current boot nonce. */
  record(peer: PeerId, nonce: number): void {
    const known = this.#historyOf(peer);
    if (known.current === nonce) return;
    known.previous = known.current;
    known.current = nonce;
  }

  /**
   * Resolves once a peer confirms that `nonce` belonged to this node's previous process. Peers are
   * queried as they connect. Never resolves if no peer remembers the nonce.
   */
  confirmPrevious(nonce: number, members: readonly PeerId[]): Deferred<void> {
    const confirmed = new Deferred<void>();
    const query = (peer: PeerId): void => {
      const body = nonceBody(this.#ownNonce);
      this.#transport.call(peer, peerKinds.recallNonce, body, recallTimeoutMs).listen(
        (reply) => {
          const isOurs = reply.length === nonceBytes && readU48(reply, 0) === nonce;
          if (isOurs && nonce !== 0) confirmed.resolve();
        },
        () => undefined,
      );
    };
    this.#transport.onConnected(query);
    for (const peer of members) if (this.#transport.isConnected(peer)) query(peer);
    return confirmed;
  }

  #historyOf(peer: PeerId): NonceHistory {
    const known = this.#known.get(peer) ?? { current: 0, previous: 0 };
    this.#known.set(peer, known);
    return known;
  }
}

function nonceBody(nonce: number): Buffer {
  const body = allocPooled(nonceBytes);
  writeU48(body, nonce, 0);
  return body;
}
