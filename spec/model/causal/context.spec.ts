import { createHmac, timingSafeEqual } from 'node:crypto';
import { expect } from 'chai';
import * as fc from 'fast-check';
import { createContextCodec } from '../../../lib/model/causal/context.ts';
import { makeVersionVector } from '../../../lib/model/causal/version-vector.ts';
import { anyVector } from './arbitraries.ts';

const hashes = {
  hmacSha256(key: Uint8Array, ...parts: readonly Uint8Array[]): Buffer {
    const hmac = createHmac('sha256', key);
    for (const part of parts) hmac.update(part);
    return hmac.digest();
  },
  equal: (a: Uint8Array, b: Uint8Array) => timingSafeEqual(a, b),
};

const codec = createContextCodec(Buffer.from('the key of this ring'), hashes);
const otherRingCodec = createContextCodec(Buffer.from('the key of another ring'), hashes);
const key = Buffer.from('cart:7');
const vv = makeVersionVector([
  { actor: 1, timestamp: 77 },
  { actor: 2 ** 48 - 1, timestamp: Number.MAX_SAFE_INTEGER },
]);

describe('causal context codec', () => {
  it('round-trips any version vector', async () => {
    await fc.assert(
      fc.property(anyVector, fc.nat({ max: 15 }), fc.uint8Array(), (seen, db, bytes) => {
        const text = codec.seal(db, Buffer.from(bytes), seen);
        expect(text).to.match(/^[\w-]*$/);
        expect(codec.openFor(db, Buffer.from(bytes), Buffer.from(text))).to.deep.equal(seen);
      }),
    );
  });

  it('encodes an empty vector as the empty string, valid for any key and ring', () => {
    expect(codec.seal(0, key, [])).to.equal('');
    expect(codec.open(Buffer.alloc(0))).to.equal(undefined);
    expect(otherRingCodec.openFor(3, key, Buffer.alloc(0))).to.deep.equal([]);
  });

  it('gives all contexts of a key the same key hash, which can seal new contexts', () => {
    const opened = codec.open(Buffer.from(codec.seal(0, key, vv)));
    const other = codec.open(Buffer.from(codec.seal(0, key, [{ actor: 5, timestamp: 5 }])));
    expect(opened?.keyHash).to.deep.equal(other?.keyHash);
    expect(codec.sealWithKeyHash(opened?.keyHash ?? Buffer.alloc(8), vv)).to.equal(
      codec.seal(0, key, vv),
    );
  });

  it('rejects a context for another key or database', () => {
    const text = Buffer.from(codec.seal(0, key, vv));
    const expectedError = 'BADCONTEXT the context belongs to another key';
    expect(() => codec.openFor(0, Buffer.from('cart:8'), text)).to.throw(expectedError);
    expect(() => codec.openFor(1, key, text)).to.throw(expectedError);
  });

  it('rejects a context issued by another ring with a specific error', () => {
    const text = Buffer.from(codec.seal(0, key, vv));
    expect(() => otherRingCodec.open(text)).to.throw(
      'BADCONTEXT the context was issued by another ring',
    );
  });

  it('rejects a context with any single character changed, inserted or removed', () => {
    for (const entries of [1, 2, 3]) {
      const seen = Array.from({ length: entries }, (_, actor) => ({ actor, timestamp: 9 }));
      const text = codec.seal(0, key, seen);
      const open = (changed: string) => () => codec.open(Buffer.from(changed, 'latin1'));
      for (let at = 0; at < text.length; at += 1) {
        for (const character of 'ABQgw9-_=+ \n\xff') {
          if (character === text[at]) continue;
          const changed = text.slice(0, at) + character + text.slice(at + 1);
          expect(open(changed), changed).to.throw(/^BADCONTEXT /);
        }
        expect(open(text.slice(0, at) + text.slice(at + 1))).to.throw(/^BADCONTEXT /);
        expect(open(`${text.slice(0, at)}A${text.slice(at)}`)).to.throw(/^BADCONTEXT /);
      }
      expect(open(`${text}=`)).to.throw('BADCONTEXT the context is corrupt');
    }
  });

  it('reports the number of an unsupported context format', () => {
    const bytes = Buffer.from(codec.seal(0, key, vv), 'base64url');
    bytes[0] = 2;
    const text = Buffer.from(bytes.toString('base64url'));
    expect(() => codec.open(text)).to.throw('BADCONTEXT format 2 is not supported by this version');
  });

  it('rejects an unsorted version vector even if the MAC is valid', () => {
    const text = Buffer.from(codec.seal(0, key, [...vv].reverse()));
    expect(() => codec.open(text)).to.throw('BADCONTEXT the context is corrupt');
  });

  it('rejects contexts over 64 KB when encoding and decoding', () => {
    const vectorOfSize = (count: number) =>
      Array.from({ length: count }, (_, actor) => ({ actor, timestamp: 1 }));
    const longest = codec.seal(0, key, vectorOfSize(3778));
    expect(longest.length).to.be.at.most(65_536);
    expect(codec.openFor(0, key, Buffer.from(longest))).to.have.length(3778);
    expect(() => codec.seal(0, key, vectorOfSize(3779))).to.throw(
      'ERR a context can hold at most 3778 actors',
    );
    expect(() => codec.open(Buffer.alloc(65_537, 'A'))).to.throw('BADCONTEXT');
  });
});
