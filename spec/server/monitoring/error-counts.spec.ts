import { expect } from 'chai';
import { Statistics } from '../../../lib/commands/diagnostics/statistics.ts';
import { ErrorReply } from '../../../lib/redis/resp/reply.ts';

describe('error statistics', () => {
  it('counts outage errors separately after scripts have filled the error code table', () => {
    const statistics = new Statistics();
    for (let index = 0; index < 200; index += 1) {
      statistics.countError(new ErrorReply(`CUSTOM${index} from a script`));
    }
    statistics.countError(new ErrorReply('UNAVAILABLE need 2 replicas, 1 reachable'));
    expect(Object.fromEntries(statistics.errorsByCode())).to.include({ UNAVAILABLE: 1, ERR: 72 });
  });
});
