import { expect } from 'chai';
import * as fc from 'fast-check';
import { findPatternProblem, KeyPlacement } from '../../../lib/model/ring/key-placement.ts';
import { slotOf } from '../../../lib/model/ring/slots.ts';
import { Config } from '../../../lib/server/config/config.ts';

const slotIn = (placement: KeyPlacement, key: string) => placement.slotOf(Buffer.from(key));
const clusterSlot = (key: string) => slotOf(Buffer.from(key));

describe('key placement', () => {
  const defaults = new KeyPlacement(new Config().text('colocated-prefixes'));

  for (const [key, tag] of [
    ['bull:mail:wait', 'bull:mail:'],
    ['bull:mail:17:lock', 'bull:mail:'],
    ['bull:mail:', 'bull:mail:'],
    ['bull:mail:{}', 'bull:mail:'],
    ['bull:mail:{', 'bull:mail:'],
    ['bq:mail:jobs', 'bq:mail:'],
    ['rq:job:1', 'rq:'],
    ['resque:queues', 'resque:queue'],
    ['resque:queue:mail', 'resque:queue'],
    ['queues', 'queue'],
    ['queue:default', 'queue'],
    ['bull:{mail}:wait', 'mail'],
    ['bull:mail:{7}', '7'],
  ] as const) {
    it(`places ${key} by ${tag}`, () => {
      expect(slotIn(defaults, key)).to.equal(clusterSlot(`{${tag}}`));
    });
  }

  it('leaves other keys in their Redis Cluster slots', () => {
    for (const key of ['', 'bull', 'bull:mail', 'Bull:a:b', 'queued:1', 'my:bull:a:b', 'user:1'])
      expect(slotIn(defaults, key), key).to.equal(clusterSlot(key));
  });

  it('uses the first pattern that matches', () => {
    expect(slotIn(new KeyPlacement('a:*: a:'), 'a:b:c')).to.equal(clusterSlot('a:b:'));
    expect(slotIn(new KeyPlacement('a: a:*:'), 'a:b:c')).to.equal(clusterSlot('a:'));
  });

  it('agrees with a regular expression for any valid pattern', async () => {
    const textOf = (letters: string) =>
      fc.string({ unit: fc.constantFrom(...letters), minLength: 1, maxLength: 8 });
    await fc.assert(
      fc.property(textOf('aab:é**{}'), fc.array(textOf('aab:é')), (pattern, keys) => {
        fc.pre(findPatternProblem([pattern]) === undefined);
        const source = pattern.replace(/\*+/g, '.*?').replace('{', '(').replace('}', ')');
        const placement = new KeyPlacement(pattern);
        for (const key of keys) {
          const match = new RegExp(`^${source}`).exec(key);
          const tag = match?.[1] ?? match?.[0] ?? key;
          expect(slotIn(placement, key), key).to.equal(clusterSlot(tag));
        }
      }),
      { numRuns: 1000 },
    );
  });

  it('accepts patterns separated by spaces or commas, or none', () => {
    const config = new Config();
    config.applyDirective('colocated-prefixes', ['a:*:, b:', 'c:*', 'b:']);
    expect(config.text('colocated-prefixes')).to.equal('a:*: b: c:*');
    config.applyDirective('colocated-prefixes', ['']);
    expect(config.text('colocated-prefixes')).to.equal('');
  });

  for (const [pattern, problem] of [
    ['*', 'must be followed by'],
    ['a:{*}:', 'must be followed by'],
    ['a:?', 'only wildcard'],
    ['a:[0-9]', 'only wildcard'],
    ['{a', 'one pair of braces'],
    ['{}a', 'one pair of braces'],
    ['{a}{b}', 'one pair of braces'],
    ['a'.repeat(256), 'at most 255 bytes'],
  ] as const) {
    it(`rejects the pattern ${pattern.slice(0, 10)}`, () => {
      expect(() => new Config().applyDirective('colocated-prefixes', [pattern])).to.throw(problem);
    });
  }
});
