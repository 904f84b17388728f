import { expect } from 'chai';
import { RedisError } from '../../../lib/base/errors.ts';
import { Deferred } from '../../../lib/base/maybe-promise.ts';
import { blockingHandler } from '../../../lib/commands/collections/blocking.ts';
import type { CommandContext } from '../../../lib/commands/core/command.ts';
import { Statistics } from '../../../lib/commands/diagnostics/statistics.ts';
import { Session } from '../../../lib/commands/session/session.ts';
import type { Reply } from '../../../lib/redis/resp/reply.ts';
import { defaultPolicy } from '../../../lib/replication/operations/quorum-policy.ts';
import { createLocalWaits } from '../../support/local-waits.ts';
import { ManualTime } from '../../support/manual-time.ts';

const disconnects: readonly (readonly [string, (client: Session) => void])[] = [
  ['has disconnected', (client) => client.disconnect()],
  [
    'has half-closed its connection',
    (client) => {
      client.mayBlock = false;
    },
  ],
];
const outcomes: readonly (readonly [string, (firstAttempt: Deferred<Reply>) => void])[] = [
  ['finds no data', (firstAttempt) => firstAttempt.resolve(null)],
  [
    'is rejected',
    (firstAttempt) => firstAttempt.reject(new RedisError('UNAVAILABLE no owner is there')),
  ],
];

describe('a blocking command', () => {
  for (const [how, disconnect] of disconnects) {
    for (const [outcome, finishAttempt] of outcomes) {
      it(`does not block a client that ${how} by the time the first attempt ${outcome}`, async () => {
        const session = new Session(1, 'client', 'server', 0);
        const statistics = new Statistics();
        const system = new ManualTime().system();
        const keyspace = { waits: createLocalWaits(system) };
        const deps = { keyspace, system, cluster: { isMultiNode: false } };
        const firstAttempt = new Deferred<Reply>();
        const run = blockingHandler({
          attempt: () => firstAttempt,
          keysOf: () => [],
          forKeys: (args) => args,
          timeoutOf: () => 0,
          timeoutReply: null,
        });
        const call = { session, statistics, deps, policy: defaultPolicy };
        const reply = run(call as unknown as CommandContext, []);
        disconnect(session);
        finishAttempt(firstAttempt);
        await reply;
        expect(statistics.blockedClients).to.equal(0);
      });
    }
  }
});
