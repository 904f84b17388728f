/**
 * Runs a few mutated inputs through every decoder of untrusted bytes; `npm run fuzz` runs as many
 * as time allows. Deliberately broken decoders verify that each check detects violations.
 */
import { expect } from 'chai';
import { checkDecoder, type FuzzFailure } from './decoder-checks.ts';
import { fuzzNode } from './node.ts';
import { codecTarget, type FuzzTarget, streamTarget } from './target.ts';
import { targets } from './targets.ts';

const inputsPerTarget = 100;
const nodesCount = 5;

function expectNoFailure(name: string, failure: FuzzFailure | undefined): void {
  const repeat = `npm run fuzz -- --only '${name}' --seed ${failure?.seed}`;
  expect(failure?.reason, `${failure?.input.toString('hex')}\n${repeat}\n`).to.equal(undefined);
}

describe('decoders of untrusted input', () => {
  for (const target of targets) {
    it(`decodes or cleanly rejects mutated input: ${target.name}`, () => {
      for (const input of target.corpus) target.read(input);
      for (let seed = 1; seed <= inputsPerTarget; seed += 1) {
        expectNoFailure(target.name, checkDecoder(target, seed));
      }
    });
  }

  it('handles or cleanly rejects mutated peer requests on a running node', async () => {
    for (let seed = 1; seed <= nodesCount; seed += 1)
      expectNoFailure('a node', await fuzzNode(seed));
  });

  const values = [[1, 2, 3]];
  const write = (list: readonly number[]): Buffer => Buffer.from([list.length, ...list]);
  const brokenDecoders: readonly (readonly [fault: string, target: FuzzTarget])[] = [
    [
      'throws RangeError',
      codecTarget('unchecked', {
        ...{ values, write },
        read: (bytes) => [...bytes.subarray(1, 1 + bytes.readUInt8(0))],
      }),
    ],
    [
      'allocates more',
      codecTarget('trusting', {
        ...{ values, write },
        read(bytes) {
          Buffer.alloc(1000 * (bytes[0] ?? 0));
          return [...bytes.subarray(1)];
        },
      }),
    ],
    [
      'changes a value in a round trip',
      codecTarget('forgetful', { values, write: () => Buffer.of(0), read: (bytes) => [...bytes] }),
    ],
    [
      'accepts a non-canonical encoding',
      codecTarget('lenient', {
        ...{ values, write, canonical: true },
        read: (bytes) => [...bytes.subarray(1)],
      }),
    ],
    [
      'decodes differently',
      streamTarget('hasty', values.map(write), (pieces) => ({ items: pieces }), Buffer.alloc),
    ],
  ];
  for (const [reason, target] of brokenDecoders) {
    it(`detects a decoder that ${reason}: ${target.name}`, () => {
      let found: string | undefined;
      for (let seed = 1; found === undefined && seed <= inputsPerTarget; seed += 1) {
        found = checkDecoder(target, seed)?.reason;
      }
      expect(found).to.match(new RegExp(`^${reason}`));
    });
  }
});
