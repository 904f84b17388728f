/** A transaction that writes, through a fallback node, a key whose owners are all down. */
import { expect } from 'chai';
import { SimRing } from './sim-ring.ts';

describe('a transaction that sets a key whose owners are all down', () => {
  it('does not block its own script from locking another key', async () => {
    const ring = await new SimRing(63, { nodes: 5 }).bootstrap();
    const keyWith = async (matches: (owners: string) => boolean): Promise<string> => {
      for (let at = 0; at < 1000; at += 1) {
        if (matches(`${await ring.run(0, 'DYN.RING', 'OWNERS', `k${at}`)}`)) return `k${at}`;
      }
      throw new Error('no key has such owners');
    };
    const ownerless = await keyWith((owners) => !/n1|n2/.test(owners));
    const healthy = await keyWith((owners) => /^n1.*n2/.test(owners));
    for (const node of [2, 3, 4]) ring.crash(node, 'process');
    await ring.time.advance(3000);
    const session = ring.session(0);
    const send = (...words: string[]) => ring.time.run(ring.begin(0, session, ...words));
    // A fenced transaction would be refused instead of running command by command.
    await send('DYN.QUORUM', 'W', '1');
    await send('MULTI');
    await send('SET', ownerless, 'text');
    await send('EVAL', "return redis.call('INCR', KEYS[1])", '1', healthy);
    expect(await send('EXEC')).to.deep.equal(['+OK', 1]);
  });
});
