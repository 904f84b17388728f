import { expect } from 'chai';
import { simulateStartups, startupScenarios } from './startups.ts';

for (const members of [3, 5]) {
  describe(`a starting node in a ring of ${members}`, () => {
    for (const name of startupScenarios) {
      it(`does not delay the clients of other nodes when it ${name}`, async () => {
        const { failures } = await simulateStartups(1, name, members);
        expect(failures).to.deep.equal([]);
      });
    }
  });
}
