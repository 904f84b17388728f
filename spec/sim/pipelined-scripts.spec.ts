/** The order of a pipelined script and the later commands of its connection. */

import { expect } from 'chai';
import { peerKinds } from '../../lib/cluster/transport/peer-messages.ts';
import type { CommandArg } from './sim-connection.ts';
import { SimRing } from './sim-ring.ts';

const appendToDeclared = "return redis.call('append', KEYS[1], ARGV[1])";
const appendToBuilt = "return redis.call('append', 'key' .. ARGV[1], ARGV[2])";

describe('a pipelined script in a ring', () => {
  let ring: SimRing;
  /** Keys that are coordinated by node 0, which the client uses, and by node 1. */
  let local: string;
  let remote: string;

  beforeEach(async () => {
    ring = await new SimRing(1, { nodes: 3 }).bootstrap();
    await ring.time.advance(5000);
    local = await keyCoordinatedBy(0);
    remote = await keyCoordinatedBy(1);
  });

  async function keyCoordinatedBy(node: number): Promise<string> {
    for (let at = 0; at < 100; at += 1) {
      const [first] = (await ring.run(0, 'DYN.RING', 'OWNERS', `key${at}`)) as string[];
      if (first === ring.at(node).host) return `key${at}`;
    }
    return expect.fail('the node coordinates none of the candidate keys');
  }

  async function load(source: string): Promise<string> {
    return String(await ring.run(0, 'SCRIPT', 'LOAD', source));
  }

  function send(...commands: readonly CommandArg[][]): Promise<unknown[]> {
    const connection = ring.connect(0);
    return Promise.all(commands.map((words) => connection.send(...words)));
  }

  /** Pauses node 1 too briefly for a failover. Also returns the value of `local` during the pause. */
  async function sendDuringPause(...commands: readonly CommandArg[][]) {
    ring.pause(1);
    const replies = send(...commands);
    await ring.time.advance(100);
    const localValue = await ring.run(2, 'GET', local);
    ring.resume(1);
    return { localValue, replies: await ring.time.run(replies) };
  }

  for (const command of ['EVAL', 'EVALSHA']) {
    it(`does not delay commands on other keys if it uses only declared keys: ${command}`, async () => {
      const sha1 = await load(appendToDeclared);
      const outcome = await sendDuringPause(
        [command, command === 'EVAL' ? appendToDeclared : sha1, 1, remote, 'a'],
        ['SET', local, 'b'],
      );
      expect(outcome).to.deep.equal({ localValue: 'b', replies: [1, '+OK'] });
    });
  }

  it('runs before later commands on its declared keys', async () => {
    const sha1 = await load(appendToDeclared);
    const { replies } = await sendDuringPause(
      ['EVALSHA', sha1, 1, remote, 'a'],
      ['GET', remote],
      ['EVALSHA', sha1, 1, remote, 'b'],
      ['APPEND', remote, 'c'],
      ['MGET', local, remote],
    );
    expect(replies).to.deep.equal([1, 'a', 2, 3, [null, 'abc']]);
  });

  it('runs before all later commands if it builds key names', async () => {
    const outcome = await sendDuringPause(
      ['EVALSHA', await load(appendToBuilt), 1, remote, local.slice('key'.length), 'a'],
      ['GET', local],
      ['SET', local, 'b'],
    );
    expect(outcome).to.deep.equal({ localValue: null, replies: [1, 'a', '+OK'] });
  });

  it('runs before later commands on its key while the coordinator fetches its source', async () => {
    const shared = await load(appendToDeclared);
    ring.droppedKinds.add(peerKinds.script);
    const unshared = await load(`${appendToDeclared} -- known only to node 0`);
    const replies = send(
      ['EVALSHA', unshared, 1, remote, 'a'],
      ['EVALSHA', shared, 1, remote, 'b'],
      ['APPEND', remote, 'c'],
      ['GET', remote],
    );
    expect(await ring.time.run(replies)).to.deep.equal([1, 2, 3, 'abc']);
  });
});
