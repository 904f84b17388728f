/** The two sides of a partition write the same keys, and no acknowledged write may be lost in the merge. */

import { expect } from 'chai';
import { randomStream } from './seeded-random.ts';
import { type CollectionType, collectionTypes, itemsIn } from './sloppy-keys.ts';
import { SplitRing } from './split-ring.ts';

const types = Object.keys(collectionTypes) as CollectionType[];
const sloppyIncrements = 'DYN.POLICY SLOPPY-INCREMENTS YES';

const add = (type: CollectionType, key: string, item: string) =>
  collectionTypes[type].add.replace('@', key).replace('#', item);
const numbered = (count: number) => Array.from({ length: count }, (_, at) => `v${1000 + at}`);

for (const owners of [1, 0]) {
  describe(`a merge with ${owners === 1 ? 'a lone owner' : 'a fallback'}`, () => {
    let split: SplitRing;
    let tag: string;
    beforeEach(async () => {
      split = await SplitRing.start(890 + owners);
      tag = `{${await split.newKey(owners)}}`;
    });
    const wait = (seconds: number) => split.ring.time.advance(1000 * seconds);
    const heal = async () => {
      await split.heal();
      await wait(5);
    };
    const itemsOf = async (type: CollectionType, key: string) =>
      itemsIn(await split.majority(collectionTypes[type].read.replace('@', key)));
    /** Sends the commands for one key of each type, and expects no error. */
    const eachType = async (
      side: 'majority' | 'minority',
      commands: (type: CollectionType, key: string) => readonly string[],
    ) => {
      for (const type of types)
        for (const command of commands(type, tag + type))
          expect(`${await split[side](command)}`, command).not.to.match(/^-/);
    };
    const expectItems = async (items: readonly string[]) => {
      for (const type of types)
        expect(await itemsOf(type, tag + type), type).to.have.members([...items]);
    };

    for (const extension of ['EXPIRE @ 900', 'PERSIST @']) {
      it(`keeps the items of a key that the quorum has extended with ${extension}`, async () => {
        await eachType('majority', (type, key) => [add(type, key, 'v1'), `EXPIRE ${key} 5`]);
        await split.split();
        await eachType('majority', (_, key) => [extension.replace('@', key)]);
        await wait(5);
        await eachType('minority', (type, key) => [add(type, key, 'v2')]);
        await heal();
        await expectItems(['v1', 'v2']);
        const ttl = await split.majority(`TTL ${tag}hash`);
        expect(ttl).to.be.within(
          ...((extension.includes('900') ? [800, 900] : [-1, -1]) as [number, number]),
        );
      });
    }

    for (const isExtended of [true, false]) {
      it(`${isExtended ? 'keeps' : 'expires'} a base snapshot that has expired on one side`, async () => {
        const key = `${tag}set`;
        await split.majority(
          `SADD ${tag}draft ${numbered(1100).join(' ')}`,
          `RENAME ${tag}draft ${key}`,
        );
        await split.majority(`EXPIRE ${key} 5`);
        await split.split();
        if (isExtended) await split.majority(`EXPIRE ${key} 900`);
        await wait(5);
        expect(await split.minority(`SADD ${key} v1`)).to.equal(1);
        await heal();
        expect(await split.majority(`SCARD ${key}`)).to.equal(isExtended ? 1101 : 1);
      });
    }

    if (owners === 1) {
      it('deletes a key that has expired on its side, although the quorum has extended it', async () => {
        const keys = [`${tag}hash`, `${tag}counter`];
        const expire = (seconds: number) => keys.map((key) => `EXPIRE ${key} ${seconds}`);
        await split.majority(`HSET ${tag}hash f 1`, `INCR ${tag}counter`, ...expire(5));
        await split.split();
        await split.majority(...expire(900));
        await wait(5);
        for (const key of keys) expect(await split.minority(`DEL ${key}`)).to.equal(0);
        await heal();
        expect(await split.majority(`EXISTS ${keys.join(' ')}`)).to.equal(0);
      });
    }

    it('does not restore expired items in a key that the quorum has created again', async () => {
      await eachType('majority', (type, key) => [add(type, key, 'v1'), `EXPIRE ${key} 5`]);
      await split.split();
      await eachType('minority', (type, key) => [add(type, key, 'v2')]);
      await wait(5);
      await eachType('minority', (type, key) => [add(type, key, 'v3')]);
      await eachType('majority', (type, key) => [add(type, key, 'v4')]);
      await heal();
      await expectItems(['v3', 'v4']);
    });

    it('keeps sloppy items whose own side has extended the key, also in a later partition', async () => {
      await eachType('majority', (type, key) => [add(type, key, 'v1'), `EXPIRE ${key} 5`]);
      await split.split();
      await eachType('minority', (type, key) => [add(type, key, 'v2'), `EXPIRE ${key} 900`]);
      await wait(5);
      await eachType('majority', (type, key) => [add(type, key, 'v3')]);
      await heal();
      await split.split();
      await eachType('minority', (type, key) => [add(type, key, 'v4')]);
      await heal();
      await expectItems(['v2', 'v3', 'v4']);
    });

    it('lets a sloppy SET replace a collection and the items added before it', async () => {
      await eachType('majority', (type, key) => [add(type, key, 'v1'), `EXPIRE ${key} 900`]);
      await split.split();
      await eachType('majority', (type, key) => [
        add(type, key, 'v2'),
        add(type, `${key}:new`, 'v2'),
      ]);
      await wait(0.1);
      await eachType('minority', (_, key) => [`SET ${key} text`, `SET ${key}:new text`]);
      await heal();
      for (const key of types.flatMap((type) => [tag + type, `${tag}${type}:new`]))
        expect(
          await split.majority('MULTI', `GET ${key}`, `TTL ${key}`, 'EXEC'),
          key,
        ).to.deep.equal(['text', -1]);
      await eachType('majority', (type, key) => [`DEL ${key}`, add(type, key, 'v3')]);
      await expectItems(['v3']);
      expect(await split.total('writes_sloppy_wrongtype')).to.equal(0);
    });

    it('keeps the items that the quorum has added after a sloppy SET', async () => {
      await eachType('majority', (type, key) => [add(type, key, 'v1')]);
      await split.split();
      await eachType('minority', (_, key) => [`SET ${key} text`]);
      await wait(0.1);
      await eachType('majority', (type, key) => [add(type, key, 'v2')]);
      await heal();
      await expectItems(['v2']);
    });

    it('keeps a string with which the quorum has replaced a collection, and counts the writes to it', async () => {
      await eachType('majority', (type, key) => [add(type, key, 'v1')]);
      await split.split();
      await eachType('majority', (type, key) =>
        type === 'set' ? [`DEL ${key}`, `INCR ${key}`] : [`SET ${key} 1`],
      );
      await wait(0.1);
      await eachType('minority', (type, key) => [add(type, key, 'v2')]);
      await heal();
      for (const type of types)
        expect(await split.majority(`GET ${tag}${type}`), type).to.equal('1');
      expect(await split.total('writes_sloppy_wrongtype')).to.equal(types.length);
    });

    it('keeps sloppy increments of a collection that has expired, but not of a live one', async () => {
      await split.majority(`SADD ${tag}live v1`, `SADD ${tag}gone v1`, `EXPIRE ${tag}gone 3`);
      await split.split();
      await wait(2);
      await split.minority(sloppyIncrements, `INCR ${tag}live`, `INCR ${tag}gone`);
      await heal();
      expect(await itemsOf('set', `${tag}live`)).to.deep.equal(['v1']);
      expect(await split.majority(`GET ${tag}gone`)).to.equal('1');
      // An owner knows the type, and refuses the increment.
      expect(await split.total('writes_sloppy_wrongtype')).to.equal(1 - owners);
    });

    it('keeps the total of a counter that the quorum has extended', async () => {
      const keys: string[] = [];
      for (let count = 0; count < 8; count += 1) keys.push(await split.newKey(owners));
      const [extended, expired] = [keys, keys.map((key) => `{${key}}other`)];
      for (const key of [...extended, ...expired])
        await split.majority(`INCRBY ${key} 10`, `EXPIRE ${key} 5`);
      await split.split();
      for (const key of extended) await split.majority(`EXPIRE ${key} 900`);
      await wait(5);
      for (const key of [...extended, ...expired])
        expect(await split.minority(sloppyIncrements, `INCR ${key}`, `INCR ${key}`)).to.equal(2);
      await heal();
      for (const key of extended) expect(await split.majority(`GET ${key}`), key).to.equal('12');
      for (const key of expired) expect(await split.majority(`GET ${key}`), key).to.equal('2');
    });

    it('keeps the total of a field in a hash that the quorum has extended', async () => {
      await split.majority(`HSET ${tag} f 10`, `EXPIRE ${tag} 5`);
      await split.split();
      await split.majority(`EXPIRE ${tag} 900`);
      await wait(5);
      expect(await split.minority(sloppyIncrements, `HINCRBY ${tag} g 1`)).to.equal(1);
      const reply = await split.minority(sloppyIncrements, `HINCRBY ${tag} f 1`);
      expect(`${reply}`).to.match(owners === 1 ? /^-UNAVAILABLE the key has expired/ : /^1$/);
      await heal();
      expect(await split.majority(`HMGET ${tag} f g`)).to.deep.equal([`${11 - owners}`, '1']);
    });

    it('restarts the fields of a hash whenever its sloppy expiry passes', async () => {
      await split.split();
      for (let window = 0; window < 3; window += 1) {
        await wait(window === 0 ? 0 : 21);
        for (const count of [1, 2])
          for (const field of 'fg')
            expect(await split.minority(sloppyIncrements, `HINCRBY ${tag} ${field} 1`)).to.equal(
              count,
            );
        await split.minority(`EXPIRE ${tag} 20`);
      }
      await heal();
      expect(await split.majority(`HMGET ${tag} f g`)).to.deep.equal(['2', '2']);
    });

    it('adds up the increments of a field with an expiry', async () => {
      await split.majority(`HSET ${tag} f 100`, `HEXPIRE ${tag} 500 FIELDS 1 f`);
      await split.split();
      for (let count = 0; count < 5; count += 1) {
        await split.minority(sloppyIncrements, `HINCRBY ${tag} f 1`);
        await split.majority(`HINCRBY ${tag} f 10`, `HEXPIRE ${tag} 900 FIELDS 1 f`);
      }
      await heal();
      expect(await split.majority(`HGET ${tag} f`)).to.equal('155');
      expect(await split.majority(`HINCRBY ${tag} f 1`)).to.equal(156);
      expect(((await split.majority(`HTTL ${tag} FIELDS 1 f`)) as number[])[0]).to.be.within(
        800,
        900,
      );
    });

    it('prefers a sloppy write or removal of a field to a later change of its expiry', async () => {
      await split.majority(`HSET ${tag} written old removed old`);
      await split.split();
      await split.minority(`HSET ${tag} written new`, `HDEL ${tag} removed`);
      await wait(0.1);
      await split.majority(`HEXPIRE ${tag} 900 FIELDS 2 written removed`);
      await heal();
      expect(await split.majority(`HMGET ${tag} written removed`)).to.deep.equal([
        'new',
        owners === 1 ? null : 'old',
      ]);
    });

    it('gives the result of one server if a single side changes the expiry', async () => {
      const random = randomStream(owners, 'merges');
      const keys = Array.from({ length: 150 }, (_, at) => ({
        name: `${tag}${at}`,
        type: random.pick(types),
        expirer: random.pick(['majority', 'minority'] as const),
        items: [] as string[],
        expireAtMs: Number.POSITIVE_INFINITY,
        history: [] as string[],
      }));
      const expire = (key: (typeof keys)[number]) => {
        if (key.expireAtMs > split.ring.time.nowMs) return;
        Object.assign(key, { items: [], expireAtMs: Number.POSITIVE_INFINITY });
      };
      // Each step takes a few seconds, and keys expire between the steps.
      const startMs = split.ring.time.nowMs;
      const stepAtMs = (step: number) => startMs + 10_000 * step;
      for (let step = 0; step < 6; step += 1) {
        for (const key of keys) {
          expire(key);
          // A quorum that has seen the key expire overrides a sloppy extension.
          const mayUseQuorum = key.expirer === 'majority' || step < 2;
          const side = step === 0 || (mayUseQuorum && random.chance(0.5)) ? 'majority' : 'minority';
          if (random.chance(0.4)) continue;
          const commands = [add(key.type, key.name, `v${step}`)];
          key.items.push(`v${step}`);
          if ((step === 0 || side === key.expirer) && random.chance(0.6)) {
            key.expireAtMs = stepAtMs(step + random.between(step === 0 ? 1 : 0, 3)) + 8000;
            commands.push(
              `PEXPIRE ${key.name} ${Math.round(key.expireAtMs - split.ring.time.nowMs)}`,
            );
          }
          key.history.push(`${step} ${side}: ${commands}`);
          for (const command of commands)
            expect(`${await split[side](command)}`).not.to.match(/^-/);
        }
        if (step === 0) await split.split();
        await split.ring.time.advance(stepAtMs(step + 1) - split.ring.time.nowMs);
      }
      await split.heal();
      await split.ring.time.advance(stepAtMs(7) - split.ring.time.nowMs);
      for (const key of keys) {
        expire(key);
        expect(await itemsOf(key.type, key.name), key.history.join('; ')).to.have.members(
          key.items,
        );
      }
    });
  });
}

describe('a bulk removal that an owner has missed', () => {
  for (const [title, size, removed] of [
    ['rewrites a few elements', 10_020, 10_010],
    ['writes a base snapshot', 12_000, 10_500],
  ] as const) {
    it(`does not restore what that owner removes, if it ${title}`, async () => {
      const split = await SplitRing.start(892);
      let key = '';
      while (
        /^(n[12]|.*n[12],n.$|$)/.test(`${key && (await split.majority(`DYN.RING OWNERS ${key}`))}`)
      )
        key = await split.newKey(1);
      const members = numbered(size);
      await split.majority(`ZADD ${key} ${members.map((one, at) => `${at} ${one}`).join(' ')}`);
      // Just after their start, the owners would wait for each other and so notice the cut.
      await split.ring.time.advance(30_000);
      split.cut();
      expect(await split.majority(`ZREMRANGEBYRANK ${key} 0 ${removed - 1}`)).to.equal(removed);
      await split.ring.time.advance(3000);
      expect(await split.minority(`ZREM ${key} ${members.at(-1)}`)).to.equal(1);
      await split.heal();
      // The removal must outlast the reaping of tombstones.
      for (const delayMs of [5000, 200_000]) {
        await split.ring.time.advance(delayMs);
        expect(await split.majority(`ZRANGE ${key} 0 -1`)).to.deep.equal(
          members.slice(removed, -1),
        );
      }
    });
  }
});
