import { expect } from 'chai';
import { Deferred } from '../../../lib/base/maybe-promise.ts';
import type { Command } from '../../../lib/commands/core/command.ts';
import { commandTable } from '../../../lib/commands/dispatch/table.ts';
import type { Reply } from '../../../lib/redis/resp/reply.ts';
import { FakeNode } from '../../support/fake-node.ts';

describe('the slow log', () => {
  const replies: Deferred<Reply>[] = [];
  const slow: Command = {
    name: 'slow',
    arity: 2,
    flags: ['readonly'],
    keys: { first: 1, last: 1, step: 1 },
    group: 'string',
    since: '0.2.0',
    summary: 'Wait for the spec',
    syntax: 'key',
    handler: () => {
      const reply = new Deferred<Reply>();
      replies.push(reply);
      return reply;
    },
  };

  it('keeps the newest entries of a burst of slow commands, and assigns ids to all of them', async () => {
    const harness = new FakeNode({
      rows: [...commandTable, slow],
      directives: [['slowlog-max-len', '3']],
    });
    const session = harness.connect();
    const pending = Array.from({ length: 8 }, (_, index) =>
      harness.run(session, 'SLOW', `k${index}`),
    );
    await harness.time.advance(50);
    for (const batchSize of [3, 4, 1]) {
      for (const reply of replies.splice(0, batchSize)) reply.resolve(1);
      await Promise.resolve();
    }
    await Promise.all(pending);
    const entries = (await harness.run(session, 'SLOWLOG GET')) as readonly (readonly unknown[])[];
    expect(entries.map(([id, , tookUs, args]) => [id, tookUs, args])).to.deep.equal([
      [7, 50_000, ['SLOW', 'k7']],
      [6, 50_000, ['SLOW', 'k6']],
      [5, 50_000, ['SLOW', 'k5']],
    ]);
  });

  const requests: readonly (readonly [request: string, shown: string])[] = [
    ['AUTH secret', 'AUTH (redacted)'],
    ['AUTH default secret', 'AUTH (redacted) (redacted)'],
    ['HELLO 3 AUTH default secret', 'HELLO 3 AUTH (redacted) (redacted)'],
    ['CONFIG SET requirepass secret', 'CONFIG SET requirepass (redacted)'],
    ['CONFIG SET PrimaryAuth secret timeout 7', 'CONFIG SET PrimaryAuth (redacted) timeout 7'],
    ['CONFIG SET tls-key-file-pass secret', 'CONFIG SET tls-key-file-pass (redacted)'],
    [
      'CONFIG SET proc-title-template pass timeout 7',
      'CONFIG SET proc-title-template pass timeout 7',
    ],
  ];
  for (const [request, shown] of requests) {
    it(`logs '${request}' with any password redacted`, async () => {
      const harness = new FakeNode({ directives: [['slowlog-log-slower-than', '0']] });
      const session = harness.connect();
      await harness.run(session, request);
      const [entry] = (await harness.run(session, 'SLOWLOG GET 1')) as [[0, 0, 0, string[]]];
      expect(entry[3].join(' ')).to.equal(shown);
    });
  }
});
