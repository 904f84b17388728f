import { expect } from 'chai';
import { compareWithRedis } from '../support/compare-with-redis.ts';
import { captureKeyEvents } from '../support/key-events.ts';
import { describeIfInstalled, useRedis, useServer } from '../support/server-process.ts';
import { listScenarios, listWritesScript, randomListCommands } from './list-scenarios.ts';

compareWithRedis('Lists', { scenarios: listScenarios, random: randomListCommands });

describeIfInstalled('redis-server', 'List keyspace notifications', () => {
  const server = useServer();
  const redis = useRedis();

  it('match redis-server for every list write command', async () => {
    const theirs = await captureKeyEvents(redis().port, listWritesScript);
    expect(await captureKeyEvents(server().port, listWritesScript)).to.deep.equal(theirs);
  });

  it('stay in order in a pipeline that contains a no-op LTRIM', async () => {
    const round = 'DEL a b\nRPUSH a 1 2 3 4\nLTRIM a 1 -1\nLTRIM a 0 -1\nLMOVE a b LEFT RIGHT\n';
    const script = `${round.repeat(20)}DEL a b`;
    const theirs = await captureKeyEvents(redis().port, script, 'El');
    expect(await captureKeyEvents(server().port, script, 'El')).to.deep.equal(theirs);
  });
});
