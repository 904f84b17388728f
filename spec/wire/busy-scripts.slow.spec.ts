/** Scripts that pass `busy-reply-threshold`, on real servers. */

import { expect } from 'chai';
import { Redis } from 'ioredis';
import { until, useRing } from '../support/ring-process.ts';

for (const nodes of [1, 3]) {
  describe(`a long script on ${nodes === 1 ? 'a single node' : 'three nodes'}`, () => {
    const ring = useRing({ nodes, directives: ['--busy-reply-threshold', '20'] });
    const clients: Redis[] = [];
    const connect = (at: number): Redis => {
      const options = { enableReadyCheck: false, disableClientInfo: true, retryStrategy: null };
      const client = new Redis(ring().node(at).port, '127.0.0.1', options);
      clients.push(client.on('error', () => undefined));
      return client;
    };
    const send = (client: Redis, ...words: [string, ...(string | number)[]]): Promise<unknown> =>
      client.call(...words).catch(({ message }: Error) => message);

    afterEach(() => {
      for (const client of clients.splice(0)) client.disconnect();
    });

    /** Returns a new connection to the node that has become busy. */
    async function busyClient(): Promise<Redis> {
      const all = Array.from({ length: nodes }, (_, at) => connect(at));
      let at = -1;
      await until('a node is busy', async () => {
        const replies = await Promise.all(all.map((client) => send(client, 'PING')));
        at = replies.findIndex((reply) => reply !== 'PONG');
        return at >= 0;
      });
      return connect(at);
    }

    const endless = [
      'while true do end',
      "while true do redis.call('get', KEYS[1]) end",
      'while true do pcall(function() while true do end end) end',
      'coroutine.wrap(function() while true do end end)()',
      "while true do redis.call('keys', 'none') end",
    ];
    for (const source of endless) {
      it(`makes other clients get BUSY until any node kills it: ${source}`, async () => {
        const reply = send(connect(0), 'EVAL', source, 1, 'key');
        const other = await busyClient();
        expect(await send(other, 'GET', 'other')).to.equal(
          'BUSY Redis is busy running a script. You can only call SCRIPT KILL or SHUTDOWN NOSAVE.',
        );
        expect(await send(other, 'FUNCTION', 'KILL')).to.match(/^BUSY .* SCRIPT KILL/);
        expect(await send(connect(nodes - 1), 'SCRIPT', 'KILL')).to.equal('OK');
        expect(await reply).to.match(/^ERR Script killed by user/);
        expect(await send(other, 'PING')).to.equal('PONG');
        expect(await send(other, 'SCRIPT', 'KILL')).to.match(/^NOTBUSY/);
      });
    }

    if (nodes > 1) {
      it('is not reported as absent while its member is marked down', async () => {
        let reply: unknown;
        await ring().waitUntilAllUp();
        const [busy, other] = [0, 1];
        // The script's own request must outlast the pause, however long the others need to notice it.
        const timeout = 'request-timeout-ms';
        const [, usualTimeout] = (await send(connect(busy), 'CONFIG', 'GET', timeout)) as string[];
        expect(await send(connect(busy), 'CONFIG', 'SET', timeout, 60_000)).to.equal('OK');
        // A script without keys runs where it is sent. One with keys would follow their coordinator.
        const running = send(connect(busy), 'EVAL', 'while true do end', 0);
        void running.then((text) => (reply = text));
        expect((await busyClient()).options.port).to.equal(ring().node(busy).port);
        const killer = connect(other);
        let whileDown: unknown;
        await ring().node(busy).kill('SIGSTOP');
        try {
          await until('the member is marked down', async () => {
            const members = await ring().node(other).members();
            return members.some(
              ({ name, state }) => name === ring().node(busy).name && state === 'down',
            );
          });
          whileDown = await send(killer, 'SCRIPT', 'KILL');
        } finally {
          await ring().node(busy).kill('SIGCONT');
          await until('the script has ended', async () => {
            await send(killer, 'SCRIPT', 'KILL');
            return reply !== undefined;
          });
          await send(connect(busy), 'CONFIG', 'SET', timeout, `${usualTimeout}`);
          await ring().waitUntilAllUp();
        }
        // The link to a silent member is closed after a few seconds.
        expect(whileDown).to.match(/^UNCERTAIN a member has not|^NOTBUSY .* was not asked/);
        expect(reply).to.match(/^ERR Script killed by user/);
      });
    }

    it('is killed by FUNCTION KILL if it is a function', async () => {
      const client = connect(0);
      const library =
        "#!lua name=long\nredis.register_function('f', function() while true do end end)";
      await client.function('LOAD', library);
      const reply = send(client, 'FCALL', 'f', 0);
      const other = await busyClient();
      expect(await send(other, 'SCRIPT', 'KILL')).to.match(/^BUSY .* FUNCTION KILL/);
      expect(await send(other, 'FUNCTION', 'KILL')).to.equal('OK');
      expect(await reply).to.match(/^ERR Script killed by user/);
    });

    it('finishes, writes once, and is followed by its own pipeline', async () => {
      const client = connect(0);
      const source = `
        local sum = 0
        for i = 1, 40 do
          for j = 1, 1e6 do sum = sum + j % 3 end
          redis.call('rpush', KEYS[1], i)
        end
        return {sum, redis.call('incr', KEYS[2])}`;
      const replies = await Promise.all([
        send(client, 'EVAL', source, 2, '{a}list', '{a}runs'),
        send(client, 'LLEN', '{a}list'),
        send(client, 'PING'),
      ]);
      expect(replies).to.deep.equal([[4e7, 1], 40, 'PONG']);
    });

    it('finishes within MULTI, after the commands before it', async () => {
      const source = "for i = 1, 1e8 do end return redis.call('incr', KEYS[1])";
      const replies = await connect(0).multi().incr('n').eval(source, 1, 'n').incr('n').exec();
      expect(replies?.map(([error, reply]) => error ?? reply)).to.deep.equal([1, 2, 3]);
    });

    it('outlasts the request timeout without being taken for failed', async () => {
      const source = `
        local function now() local time = redis.call('time') return time[1] + time[2] / 1e6 end
        local start = now()
        while now() < start + 9 do end
        return redis.call('incr', KEYS[1])`;
      const suspicions = () =>
        Promise.all(
          ring().nodes.map(async (_, at) => {
            const info = await connect(at).info('dynamo');
            return Number(/suspicions_refuted:(\d+)/.exec(info)?.[1] ?? expect.fail(info));
          }),
        );
      const before = await suspicions();
      expect(await send(connect(nodes - 1), 'EVAL', source, 1, 'slow')).to.equal(1);
      expect(await suspicions()).to.deep.equal(before);
    });

    it('cannot be killed once it has written, and is discarded by SHUTDOWN NOSAVE', async () => {
      void send(connect(0), 'EVAL', "redis.call('set', KEYS[1], 1) while true do end", 1, 'lost');
      const other = await busyClient();
      expect(await send(other, 'SCRIPT', 'KILL')).to.match(/^UNKILLABLE/);
      for (let at = 0; at < nodes; at += 1) void send(connect(at), 'SHUTDOWN', 'NOSAVE');
      await Promise.all(ring().nodes.map(({ child }) => child.exited));
      await ring().killAll();
      await ring().restartAllWithoutSeeds();
      expect(await send(connect(0), 'EXISTS', 'lost')).to.equal(0);
    });
  });
}
