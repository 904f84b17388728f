/** Tests how a peer confirms that a shutdown marker belongs to a node's most recent process. */

import { expect } from 'chai';
import { Deferred } from '../../../lib/base/maybe-promise.ts';
import { BootNonces } from '../../../lib/cluster/membership/boot-nonces.ts';
import { BusyPeriods } from '../../../lib/cluster/transport/busy-periods.ts';
import type {
  PeerId,
  PeerRequestHandler,
  Transport,
} from '../../../lib/cluster/transport/transport.ts';
import { noTraffic } from '../../../lib/cluster/transport/transport.ts';

/** Two fake transports that answer each other synchronously once `join` is called. */
class Pair {
  readonly handlers = new Map<PeerId, Map<number, PeerRequestHandler>>();
  readonly #listeners: [PeerId, (peer: PeerId) => void][] = [];
  joined = false;

  transport(self: PeerId, other: PeerId): Transport {
    const own = new Map<number, PeerRequestHandler>();
    this.handlers.set(self, own);
    return {
      port: 0,
      start: async () => {},
      stop: async () => {},
      handle: (kind, handler) => own.set(kind, handler),
      setGuard: () => {},
      dial: () => {},
      resolve: (host) => [host],
      stopDialling: () => {},
      call: (peer, kind, body) => {
        const reply = new Deferred<Buffer>();
        const handler = this.handlers.get(peer)?.get(kind);
        if (!this.joined || handler === undefined) reply.reject(new Error('unreachable'));
        else {
          const result = handler({ from: self, fromHost: '', body, ageMs: 0, sendPart: () => {} });
          if (Buffer.isBuffer(result)) reply.resolve(result);
        }
        return reply;
      },
      beforeFlush: (run) => run(),
      flush: () => {},
      flushLazy: () => {},
      failPendingCalls: () => undefined,
      isConnected: (peer) => this.joined && peer === other,
      sendHeartbeat: () => undefined,
      announceBusy: () => undefined,
      busy: new BusyPeriods(),
      redial: () => undefined,
      linkCounts: () => ({ open: 0, plaintext: 0, renewing: 0 }),
      sent: { frames: 0, messages: 0 },
      onOutdated: () => undefined,
      traffic: () => noTraffic,
      refreshToken: () => {},
      inboundClosed: () => new Deferred(),
      onConnected: (listener) => this.#listeners.push([self, (peer) => listener(peer, nowhere)]),
      onDisconnected: () => {},
      onUnreachable: () => {},
      onOwnAddress: () => {},
    };
  }

  join(): void {
    this.joined = true;
    for (const [self, listener] of this.#listeners) listener(self === 'a' ? 'b' : 'a');
  }
}

const nowhere = { host: '', port: 0 };
const members = ['a', 'b'];

describe('boot nonces', () => {
  let pair: Pair;
  let peer: BootNonces;

  beforeEach(() => {
    pair = new Pair();
    peer = new BootNonces(pair.transport('b', 'a'), 900);
    peer.start();
  });

  function processOfA(nonce: number): BootNonces {
    return new BootNonces(pair.transport('a', 'b'), nonce);
  }

  it('confirms the nonce of the previous process if the peer saw it', () => {
    peer.record('a', 1);
    pair.join();
    expect(processOfA(2).confirmPrevious(1, members).pending).to.equal(false);
  });

  it('confirms the previous nonce even after the peer has seen the new process', () => {
    peer.record('a', 1);
    peer.record('a', 2);
    peer.record('a', 2);
    pair.join();
    expect(processOfA(2).confirmPrevious(1, members).pending).to.equal(false);
  });

  it('asks a peer for confirmation when it connects', () => {
    peer.record('a', 1);
    const confirmed = processOfA(2).confirmPrevious(1, members);
    expect(confirmed.pending).to.equal(true);
    pair.join();
    expect(confirmed.pending).to.equal(false);
  });

  it('does not confirm the nonce of a process older than the previous one', () => {
    peer.record('a', 1);
    peer.record('a', 2);
    pair.join();
    expect(processOfA(3).confirmPrevious(1, members).pending).to.equal(true);
  });

  it('does not confirm a nonce if the peer has no history', () => {
    pair.join();
    expect(processOfA(2).confirmPrevious(1, members).pending).to.equal(true);
    expect(processOfA(3).confirmPrevious(0, members).pending).to.equal(true);
  });

  it('rejects a recall request that is malformed', () => {
    const recall = pair.handlers.get('b')?.get(4);
    const ask = (from: PeerId, body: Buffer) => () =>
      recall?.({ from, fromHost: '', body, ageMs: 0, sendPart: () => {} });
    expect(ask('a', Buffer.alloc(5))).to.throw('wrong length');
  });
});
