/**
 * Runs a few mutated inputs through every decoder of untrusted bytes; `npm run fuzz` runs as many
 * as time allows. Deliberately broken decoders verify that each check detects violations.
 */
import { expect } from 'chai';
import { judgeNode } from './node.ts';
import { codec, streamOf, type Target } from './target.ts';
import { targets } from './targets.ts';
import { type Failure, judge } from './verdict.ts';

const inputsEach = 100;
const nodesCount = 5;

function expectNone(name: string, failure: Failure | undefined): void {
  const repeat = `npm run fuzz -- --only '${name}' --seed ${failure?.seed}`;
  expect(failure?.fault, `${failure?.input.toString('hex')}\n${repeat}\n`).to.equal(undefined);
}

describe('decoders of untrusted input', () => {
  for (const target of targets) {
    it(`decodes or cleanly rejects mutated input: ${target.name}`, () => {
      for (const input of target.corpus) target.read(input);
      for (let seed = 1; seed <= inputsEach; seed += 1) {
        expectNone(target.name, judge(target, seed));
      }
    });
  }

  it('handles or cleanly rejects mutated peer requests on a running node', async () => {
    for (let seed = 1; seed <= nodesCount; seed += 1) expectNone('a node', await judgeNode(seed));
  });

  const values = [[1, 2, 3]];
  const write = (list: readonly number[]): Buffer => Buffer.from([list.length, ...list]);
  const planted: readonly (readonly [fault: string, target: Target])[] = [
    [
      'throws RangeError',
      codec('unchecked', {
        ...{ values, write },
        read: (bytes) => [...bytes.subarray(1, 1 + bytes.readUInt8(0))],
      }),
    ],
    [
      'allocates more',
      codec('trusting', {
        ...{ values, write },
        read(bytes) {
          Buffer.alloc(1000 * (bytes[0] ?? 0));
          return [...bytes.subarray(1)];
        },
      }),
    ],
    [
      'changes a value in a round trip',
      codec('forgetful', { values, write: () => Buffer.of(0), read: (bytes) => [...bytes] }),
    ],
    [
      'accepts a non-canonical encoding',
      codec('lenient', {
        ...{ values, write, canonical: true },
        read: (bytes) => [...bytes.subarray(1)],
      }),
    ],
    [
      'decodes differently',
      streamOf('hasty', values.map(write), (pieces) => ({ items: pieces }), Buffer.alloc),
    ],
  ];
  for (const [fault, target] of planted) {
    it(`detects a decoder that ${fault}: ${target.name}`, () => {
      let found: string | undefined;
      for (let seed = 1; found === undefined && seed <= inputsEach; seed += 1) {
        found = judge(target, seed)?.fault;
      }
      expect(found).to.match(new RegExp(`^${fault}`));
    });
  }
});
