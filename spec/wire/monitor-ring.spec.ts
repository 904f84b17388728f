/** Tests MONITOR in a ring of real processes, where commands are forwarded between nodes. */
import { expect } from 'chai';
import { RawClient } from '../support/raw-client.ts';
import { patient, useRing } from '../support/ring-process.ts';

/** Enough keys for every node to coordinate some of them. */
const keys = Array.from({ length: 12 }, (_, at) => `k${at}`);

describe('MONITOR in a ring', () => {
  const ring = useRing({ nodes: 3, directives: patient });

  /**
   * Sends `ECHO end` as a sentinel and returns the client commands that the monitor reported before
   * it.
   */
  async function readMonitored(monitor: RawClient, port: number): Promise<readonly string[]> {
    const last = await RawClient.connect(port);
    await last.command('ECHO', 'end');
    const requests: string[] = [];
    while (requests.at(-1) !== '"ECHO" "end"') {
      const line = `${await monitor.next()}`;
      const [, source, request = ''] = /^\d+\.\d{6} \[0 (\S+)\] (.+)$/.exec(line) ?? [];
      expect(source, line).to.match(/^(lua|127\.0\.0\.1:\d+)$/);
      if (source !== 'lua') requests.push(request);
    }
    await last.close();
    return requests.slice(0, -1);
  }

  it('reports commands in order, and only on the node that the client is connected to', async () => {
    const ports = [0, 1, 2].map((at) => ring().node(at).port);
    const monitors = await Promise.all(ports.map((port) => RawClient.connect(port)));
    for (const monitor of monitors) expect(await monitor.command('MONITOR')).to.equal('OK');
    const client = await RawClient.connect(ports[0] ?? 0);
    const expected: string[] = [];
    const send = async (...args: readonly string[]): Promise<void> => {
      expect(await client.command(...args)).not.to.be.instanceOf(Error);
      expected.push(args.map((argument) => `"${argument}"`).join(' '));
    };
    for (const key of keys) {
      for (const args of [['MULTI'], ['SET', key, 'v'], ['GET', key], ['EXEC']])
        await send(...args);
      await send('APPEND', key, 'w');
      await send('EVAL', "return redis.call('GET', KEYS[1])", '1', key);
    }
    const [first, ...others] = await Promise.all(
      monitors.map((monitor, at) => readMonitored(monitor, ports[at] ?? 0)),
    );
    expect(first).to.deep.equal(expected);
    expect(others).to.deep.equal([[], []]);
    await Promise.all([client, ...monitors].map((one) => one.close()));
  });

  it('omits the queued commands of a transaction aborted by WATCH', async () => {
    const [port = 0, other = 0] = [0, 1].map((at) => ring().node(at).port);
    const [monitor, client, rival] = await Promise.all([
      RawClient.connect(port),
      RawClient.connect(port),
      RawClient.connect(other),
    ]);
    await monitor.command('MONITOR');
    for (const key of keys) {
      await client.command('WATCH', key);
      await rival.command('SET', key, 'x');
      for (const args of [['MULTI'], ['GET', key]]) await client.command(...args);
      expect(await client.command('EXEC')).to.equal(null);
    }
    const each = (key: string) => [`"WATCH" "${key}"`, '"MULTI"', '"EXEC"'];
    expect(await readMonitored(monitor, port)).to.deep.equal(keys.flatMap(each));
    await Promise.all([monitor, client, rival].map((one) => one.close()));
  });
});
