import { expect } from 'chai';
import { commonKeyPrefix } from '../../../../lib/replication/pipeline/route/common-key-prefix.ts';

describe('common key prefix', () => {
  const cases: readonly (readonly [string, string])[] = [
    ['queue:mail:wait queue:mail:done', 'queue:mail:'],
    ['queue:mail:wait queue:mail:work queue:mail:7', 'queue:mail:'],
    ['queue:mail:wait queue:post:wait', 'queue:'],
    ['queue:mail:wait', 'queue:mail:'],
    ['jobs_1 jobs_10 jobs_11', 'jobs_'],
    ['user1 user2', ''],
    ['größe gräte', ''],
    ['a: a:', 'a:'],
    ['a: a', 'a'],
    ['mail mail:processing', 'mail'],
    ['unacked_index unacked', 'unacked'],
    ['mail:wait mail_done', 'mail'],
    ['mail mailing', ''],
    ['queue:mail:7 queue:mail:7:lock', 'queue:mail:'],
    ['one two', ''],
  ];
  for (const [names, shared] of cases) {
    it(`is '${shared}' for ${names}`, () => {
      const found = commonKeyPrefix(names.split(' ').map((name) => Buffer.from(name)));
      expect(found.toString()).to.equal(shared);
    });
  }

  it('is empty when there are no keys', () => {
    expect(commonKeyPrefix([]).length).to.equal(0);
  });
});
