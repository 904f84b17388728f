import { expect } from 'chai';
import { parseExternalTarget } from '../../bench/targets.ts';

const accepted = [
  ['a=10.0.0.7:6379', ['10.0.0.7:6379'], []],
  ['a=localhost:6379:12', ['localhost:6379'], [12]],
  ['a=localhost:6379:12,13,14', ['localhost:6379'], [12, 13, 14]],
  ['a=x:1:11,12,y:2:13', ['x:1', 'y:2'], [11, 12, 13]],
  ['a=x:1,y:2', ['x:1', 'y:2'], []],
] as const;

describe('external benchmark targets', () => {
  for (const [text, endpoints, pids] of accepted) {
    it(`parses --against ${text}`, async () => {
      const target = await parseExternalTarget(text).start();
      expect(target.name).to.equal('a');
      expect(target.endpoints.map(({ host, port }) => `${host}:${port}`)).to.deep.equal(endpoints);
      expect(target.pids).to.deep.equal(pids);
    });
  }

  for (const text of ['', 'a', 'a=', '=x:1', 'x:1', 'a=x', 'a=12', 'a=x:1,', 'a=x:1:2:3']) {
    it(`rejects --against '${text}'`, () => {
      expect(() => parseExternalTarget(text)).to.throw('--against takes name=host:port[:pid,...]');
    });
  }
});
