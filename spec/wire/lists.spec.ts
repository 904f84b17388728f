import { expect } from 'chai';
import { compareWithRedis } from '../support/beside-redis.ts';
import { keyEventsOf } from '../support/key-events.ts';
import { describeWith, useRedis, useServer } from '../support/server-process.ts';
import { listChanges, listDialogue, listScenarios } from './list-scenarios.ts';

compareWithRedis('Lists', { scenarios: listScenarios, random: listDialogue });

describeWith('redis-server', 'List keyspace notifications', () => {
  const server = useServer();
  const redis = useRedis();

  it('match redis-server for every list write command', async () => {
    const theirs = await keyEventsOf(redis().port, listChanges);
    expect(await keyEventsOf(server().port, listChanges)).to.deep.equal(theirs);
  });

  it('stay in order in a pipeline that contains a no-op LTRIM', async () => {
    const round = 'DEL a b\nRPUSH a 1 2 3 4\nLTRIM a 1 -1\nLTRIM a 0 -1\nLMOVE a b LEFT RIGHT\n';
    const dialogue = `${round.repeat(20)}DEL a b`;
    const theirs = await keyEventsOf(redis().port, dialogue, 'El');
    expect(await keyEventsOf(server().port, dialogue, 'El')).to.deep.equal(theirs);
  });
});
