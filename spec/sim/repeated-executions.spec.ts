/** A transaction that executes again and again must still time out (I22). */

import { expect } from 'chai';
import { SimRing } from './sim-ring.ts';

const timeoutMs = 500;

describe('a transaction that waits for an unreachable new member', () => {
  for (const command of ['COPY {k}source {k}target', 'HSET {k}target field 1'])
    it(`is refused in time and never applied: ${command}`, async () => {
      const directives = { 'request-timeout-ms': `${timeoutMs}` };
      const ring = await new SimRing(1, { nodes: 3, machines: 4, directives }).bootstrap();
      await ring.run(0, 'SET', '{k}source', 'value');
      const connection = ring.connect(0);
      await ring.time.run(connection.send('DYN.QUORUM', 'R', 1));
      void ring.join(3, [0]);
      const isChanging = async () => (await ring.info(0)).get('ring_transition') === '2';
      for (let ms = 0; ms < 5000 && !(await isChanging()); ms += 1) await ring.time.advance(1);
      ring.pause(3);
      const heal = ring.isolateFirstNode();
      await ring.time.advance(1000);

      const reply = connection.send(...command.split(' '));
      await ring.time.advance(timeoutMs);
      expect(reply.pending, 'it waits at first').to.equal(true);
      // A transaction that has been forwarded gets four timeouts in all.
      await ring.time.advance(3 * timeoutMs + 50);
      expect(reply.pending, 'it is still waiting').to.equal(false);
      expect(await reply).to.match(/^-UNAVAILABLE/);

      heal();
      ring.resume(3);
      await ring.time.advance(10_000);
      expect(await ring.run(0, 'EXISTS', '{k}target')).to.equal(0);
    });
});
