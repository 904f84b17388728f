import { expect } from 'chai';
import * as fc from 'fast-check';
import { createRealSystem } from '../../../lib/base/runtime/system.ts';
import {
  AcceptorHandshake,
  DiallerHandshake,
  type Handshake,
  type HandshakeParty,
  type HandshakeRefused,
  type HandshakeStep,
} from '../../../lib/cluster/transport/handshake.ts';
import { advertiseProtocol } from '../../../lib/cluster/transport/peer-protocol.ts';
import { silentLog } from '../../support/logs.ts';

const { hashes, random } = createRealSystem(silentLog);
const diallerId = Buffer.alloc(20, 0xd1);
const acceptorId = Buffer.alloc(20, 0xac);
const firstToken = 1_234_567_890_123;

function party(nodeId: Buffer, overrides: Partial<HandshakeParty> = {}): HandshakeParty {
  const nonce = random.bytes(16);
  return {
    nodeId,
    clusterName: 'redynamo',
    secrets: ['secret'],
    nonce,
    minProtocol: 1,
    hashes,
    ...overrides,
  };
}

const dialler = (overrides: Partial<HandshakeParty> = {}) =>
  new DiallerHandshake(party(diallerId, overrides));
const acceptor = (overrides: Partial<HandshakeParty> = {}) =>
  new AcceptorHandshake(party(acceptorId, overrides), () => firstToken);

/**
 * Feeds the bytes in chunks of `pieceBytes`. Returns the last step and everything sent in response.
 */
function feed(
  to: Handshake,
  bytes: Buffer,
  pieceBytes = 1000,
): { step: HandshakeStep; sent: Buffer } {
  const sent: Buffer[] = [];
  let step: HandshakeStep = { kind: 'more', send: Buffer.alloc(0) };
  for (let at = 0; at < bytes.length && step.kind === 'more'; at += pieceBytes) {
    step = to.receive(bytes.subarray(at, at + pieceBytes));
    sent.push(step.send);
  }
  return { step, sent: Buffer.concat(sent) };
}

interface Outcome {
  readonly dialled: HandshakeStep;
  readonly accepted: HandshakeStep;
}

function runHandshake(a: Handshake, b: Handshake, pieceBytes = 1000): Outcome {
  const challenge = feed(b, a.opening(), pieceBytes);
  const response = feed(a, challenge.sent, pieceBytes);
  const welcome = feed(b, response.sent, pieceBytes);
  const last = feed(a, welcome.sent, pieceBytes);
  return {
    dialled: response.step.kind === 'refused' ? response.step : last.step,
    accepted: challenge.step.kind === 'refused' ? challenge.step : welcome.step,
  };
}

function refusal(step: HandshakeStep): Pick<HandshakeRefused, 'by' | 'refusal'> | string {
  return step.kind === 'refused' ? { by: step.by, refusal: step.refusal } : step.kind;
}

function speaking(minProtocol: number, maxProtocol: number): Partial<HandshakeParty> {
  const nonce = random.bytes(16);
  return { minProtocol, nonce: maxProtocol === 1 ? nonce : advertiseProtocol(nonce, maxProtocol) };
}

describe('peer handshake', () => {
  it('agrees on the highest common protocol, whichever side dials', () => {
    for (const [min, max, protocol] of [
      [1, 1, 1],
      [1, 2, 2],
      [2, 2, 2],
      [2, 3, 2],
    ] as const) {
      const [ours, theirs] = [speaking(1, 2), speaking(min, max)];
      for (const [near, far] of [
        [ours, theirs],
        [theirs, ours],
      ]) {
        const { dialled, accepted } = runHandshake(dialler(near), acceptor(far));
        expect(dialled).to.include({ kind: 'done', protocol });
        expect(accepted).to.include({ kind: 'done', protocol });
      }
    }
  });

  it('refuses a peer below the minimum protocol, whichever side dials', () => {
    const outbound = runHandshake(dialler(speaking(2, 2)), acceptor(speaking(1, 1)));
    const inbound = runHandshake(dialler(speaking(1, 1)), acceptor(speaking(2, 2)));
    for (const step of [outbound.dialled, inbound.accepted]) {
      expect(step).to.include({ by: 'us', refusal: 'outdated', theirs: '1' });
    }
    for (const step of [outbound.accepted, inbound.dialled]) {
      expect(step).to.include({ by: 'peer', refusal: 'version' });
    }
  });

  it('fails authentication if the advertised protocol is changed in transit', () => {
    const near = dialler(speaking(1, 2));
    const hello = near.opening();
    hello[10] = 1;
    const challenge = feed(acceptor(speaking(1, 2)), hello).sent;
    expect(feed(near, challenge).step).to.include({ refusal: 'secret' });
  });

  it('exchanges node IDs and the first token regardless of chunk boundaries', () => {
    for (const pieceBytes of [1, 2, 7, 50, 1000]) {
      const { dialled, accepted } = runHandshake(dialler(), acceptor(), pieceBytes);
      expect(dialled).to.deep.include({ kind: 'done', peerId: acceptorId, token: firstToken });
      expect(accepted).to.deep.include({ kind: 'done', peerId: diallerId });
    }
  });

  it('succeeds if the sides have any secret in common, and only then', () => {
    const sets = [['a'], ['b'], ['a', 'b'], ['c', 'b'], ['', 'c'], ['']];
    const nonce = advertiseProtocol(Buffer.alloc(16), 3);
    for (const ours of sets) {
      for (const theirs of sets) {
        const { accepted } = runHandshake(
          dialler({ secrets: ours, nonce }),
          acceptor({ secrets: theirs, nonce }),
        );
        expect(accepted?.kind).to.equal(
          ours.some((one) => theirs.includes(one)) ? 'done' : 'refused',
        );
      }
    }
  });

  it('offers only the preferred secret to a dialler of protocol 2', () => {
    const hello = dialler({ nonce: advertiseProtocol(Buffer.alloc(16), 2) }).opening();
    const nonce = advertiseProtocol(Buffer.alloc(16), 3);
    const challenge = (...secrets: string[]) => acceptor({ secrets, nonce }).receive(hello).send;
    expect(challenge('a', 'b')).to.deep.equal(challenge('a'));
  });

  it('rejects a proof from a different TLS session', () => {
    const { dialled } = runHandshake(
      dialler({ channelBinding: Buffer.from('a') }),
      acceptor({ channelBinding: Buffer.from('b') }),
    );
    expect(refusal(dialled)).to.deep.equal({ by: 'us', refusal: 'secret' });
  });

  it('recognizes a TLS handshake on a plaintext link', () => {
    expect(acceptor().receive(Buffer.from([0x16, 3, 1]))).to.include({ refusal: 'encrypted' });
  });

  it('succeeds when neither side has a secret', () => {
    const { dialled, accepted } = runHandshake(
      dialler({ secrets: [''] }),
      acceptor({ secrets: [''] }),
    );
    expect([dialled.kind, accepted.kind]).to.deep.equal(['done', 'done']);
  });

  it('rejects a mismatched or one-sided secret and reports the reason on both sides', () => {
    for (const [ours, theirs] of [
      ['one', 'two'],
      ['', 'two'],
      ['one', ''],
    ] as const) {
      const { dialled, accepted } = runHandshake(
        dialler({ secrets: [ours] }),
        acceptor({ secrets: [theirs] }),
      );
      expect(refusal(dialled)).to.deep.equal({ by: 'us', refusal: 'secret' });
      expect(refusal(accepted)).to.deep.equal({ by: 'peer', refusal: 'secret' });
    }
  });

  it('rejects a different cluster-name without revealing a node ID or proof', () => {
    const foreign = dialler({ clusterName: 'other' });
    const { step, sent } = feed(acceptor(), foreign.opening());
    expect(step).to.deep.include({ kind: 'refused', refusal: 'cluster', theirs: 'other' });
    expect(sent).to.have.length(6);
    expect(refusal(feed(foreign, sent).step)).to.deep.equal({ by: 'peer', refusal: 'cluster' });
  });

  it('rejects a different protocol version and reports the reason on both sides', () => {
    const hello = dialler().opening();
    hello[4] = 9;
    const { step, sent } = feed(acceptor(), hello);
    expect(step).to.deep.include({ kind: 'refused', refusal: 'version', theirs: '9' });
    const reply = Buffer.from(sent);
    expect(refusal(feed(dialler(), reply).step)).to.deep.equal({ by: 'peer', refusal: 'version' });
    reply[4] = 9;
    expect(refusal(feed(dialler(), reply).step)).to.deep.equal({ by: 'us', refusal: 'version' });
  });

  it('rejects other protocols at the first wrong byte without replying', () => {
    for (const text of ['G', 'PING\r\n', '*1\r\n$4\r\nPING\r\n', 'RDYM']) {
      for (const side of [dialler(), acceptor()]) {
        const { step, sent } = feed(side, Buffer.from(text, 'latin1'));
        expect(refusal(step)).to.deep.equal({ by: 'us', refusal: 'stranger' });
        expect(sent).to.have.length(0);
      }
    }
  });

  it('rejects trailing bytes after a handshake message', () => {
    const hello = Buffer.concat([dialler().opening(), Buffer.from('x')]);
    expect(refusal(feed(acceptor(), hello).step)).to.deep.include({ refusal: 'stranger' });
  });

  it('rejects proofs replayed from another session', () => {
    const old = { dialler: dialler(), acceptor: acceptor() };
    const oldChallenge = feed(old.acceptor, old.dialler.opening()).sent;
    const oldResponse = feed(old.dialler, oldChallenge).sent;
    const fresh = acceptor();
    feed(fresh, old.dialler.opening());
    expect(refusal(feed(fresh, oldResponse).step)).to.deep.equal({ by: 'us', refusal: 'secret' });
    const replayed = feed(dialler(), oldChallenge).step;
    expect(refusal(replayed)).to.deep.equal({ by: 'us', refusal: 'secret' });
  });

  it('rejects a reflection of its own proof, nonce and ID', () => {
    const target = acceptor();
    const probe = dialler().opening();
    const challenge = feed(target, probe).sent;
    const ownProof = challenge.subarray(challenge.length - 32);
    const reflected = Buffer.concat([Buffer.from([0]), ownProof]);
    expect(refusal(feed(target, reflected).step)).to.deep.include({ refusal: 'secret' });
    const victim = dialler();
    const hello = victim.opening();
    const nonceAndId = hello.subarray(5, 41);
    const mirror = Buffer.concat([
      hello.subarray(0, 5),
      Buffer.from([0]),
      nonceAndId,
      Buffer.alloc(32),
    ]);
    expect(refusal(feed(victim, mirror).step)).to.deep.include({ by: 'us', refusal: 'secret' });
  });

  it('rejects a challenge or response with any single bit flipped', async () => {
    await fc.assert(
      fc.property(
        fc.constantFrom('challenge', 'response'),
        fc.nat(),
        fc.integer({ min: 0, max: 7 }),
        (which, at, bit) => {
          const [near, far] = [dialler(), acceptor()];
          const flip = (bytes: Buffer, is: string): Buffer => {
            const changed = Buffer.from(bytes);
            const index = at % changed.length;
            if (is === which) changed[index] = (changed[index] ?? 0) ^ (1 << bit);
            return changed;
          };
          const challenge = flip(feed(far, near.opening()).sent, 'challenge');
          const response = feed(near, challenge);
          if (which === 'challenge') expect(response.step.kind).to.equal('refused');
          else expect(feed(far, flip(response.sent, which)).step.kind).to.equal('refused');
        },
      ),
      { numRuns: 300 },
    );
  });

  it('never throws or authenticates on random input', async () => {
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 300 }), fc.boolean(), (bytes, startsWithHello) => {
        const hello = startsWithHello ? [dialler().opening()] : [];
        const { step } = feed(acceptor(), Buffer.concat([...hello, bytes]), 40);
        expect(step.kind).to.not.equal('done');
      }),
    );
  });
});
