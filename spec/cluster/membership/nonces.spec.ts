/** Tests how a peer confirms that a shutdown marker belongs to a node's most recent process. */
import { expect } from 'chai';
import { Deferred } from '../../../lib/base/later.ts';
import { Nonces } from '../../../lib/cluster/membership/nonces.ts';
import type { Handler, PeerId, Transport } from '../../../lib/cluster/transport/transport.ts';

/** Two fake transports that answer each other synchronously once `join` is called. */
class Pair {
  readonly handlers = new Map<PeerId, Map<number, Handler>>();
  readonly #listeners: [PeerId, (peer: PeerId) => void][] = [];
  joined = false;

  transport(self: PeerId, other: PeerId): Transport {
    const own = new Map<number, Handler>();
    this.handlers.set(self, own);
    return {
      port: 0,
      start: async () => {},
      stop: async () => {},
      handle: (kind, handler) => own.set(kind, handler),
      dial: () => {},
      resolve: (host) => [host],
      forget: () => {},
      call: (peer, kind, body) => {
        const answer = new Deferred<Buffer>();
        const handler = this.handlers.get(peer)?.get(kind);
        if (!this.joined || handler === undefined) answer.reject(new Error('unreachable'));
        else {
          const result = handler({ from: self, fromHost: '', body, ageMs: 0 });
          if (Buffer.isBuffer(result)) answer.resolve(result);
        }
        return answer;
      },
      beforeFlush: (run) => run(),
      flush: () => {},
      giveUp: () => undefined,
      isConnected: (peer) => this.joined && peer === other,
      showLife: () => undefined,
      redial: () => undefined,
      heard: () => 0,
      hungUp: () => new Deferred(),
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
const isMember = (peer: PeerId): boolean => members.includes(peer);

describe('boot nonces', () => {
  let pair: Pair;
  let peer: Nonces;

  beforeEach(() => {
    pair = new Pair();
    peer = new Nonces(pair.transport('b', 'a'), 900, isMember);
    peer.start();
  });

  function processOfA(nonce: number): Nonces {
    return new Nonces(pair.transport('a', 'b'), nonce, isMember);
  }

  it('confirms the nonce of the previous process if the peer saw it', () => {
    peer.note('a', 1);
    pair.join();
    expect(processOfA(2).remembers(1, members).pending).to.equal(false);
  });

  it('confirms the previous nonce even after the peer has seen the new process', () => {
    peer.note('a', 1);
    peer.note('a', 2);
    peer.note('a', 2);
    pair.join();
    expect(processOfA(2).remembers(1, members).pending).to.equal(false);
  });

  it('asks a peer for confirmation when it connects', () => {
    peer.note('a', 1);
    const remembered = processOfA(2).remembers(1, members);
    expect(remembered.pending).to.equal(true);
    pair.join();
    expect(remembered.pending).to.equal(false);
  });

  it('does not confirm the nonce of a process older than the previous one', () => {
    peer.note('a', 1);
    peer.note('a', 2);
    pair.join();
    expect(processOfA(3).remembers(1, members).pending).to.equal(true);
  });

  it('does not confirm a nonce if the peer has no history', () => {
    pair.join();
    expect(processOfA(2).remembers(1, members).pending).to.equal(true);
    expect(processOfA(3).remembers(0, members).pending).to.equal(true);
  });

  it('rejects a recall request that is malformed or comes from a non-member', () => {
    peer.note('x', 1);
    const recall = pair.handlers.get('b')?.get(4);
    const ask = (from: PeerId, body: Buffer) => () =>
      recall?.({ from, fromHost: '', body, ageMs: 0 });
    expect(ask('x', Buffer.alloc(6))).to.throw('no member');
    expect(ask('a', Buffer.alloc(5))).to.throw('no member');
  });
});
