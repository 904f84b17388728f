/** Tests the HTTP endpoints used by monitoring systems and load balancers. */
import { expect } from 'chai';
import { reservePorts } from '../support/ports.ts';
import { RawClient } from '../support/raw-client.ts';
import { ServerProcess } from '../support/server-process.ts';

describe('the metrics port', () => {
  let server: ServerProcess;
  let port = 0;
  before(async () => {
    port = await reservePorts(1);
    server = await ServerProcess.start('--metrics-port', String(port));
  });
  after(() => server?.remove());

  async function get(path: string): Promise<{ status: number; text: string }> {
    const response = await fetch(`http://127.0.0.1:${port}${path}`);
    return { status: response.status, text: await response.text() };
  }

  it('exports INFO fields, error counts and per-command latency histograms', async () => {
    const client = await RawClient.connect(server.port);
    await client.command('SET', 'k', 'v');
    for (let count = 0; count < 3; count += 1) await client.command('GET', 'k');
    await client.command('GETSET', 'k');
    await client.close();
    const { status, text } = await get('/metrics');
    expect(status).to.equal(200);
    expect(text).to.match(/^redynamo_serving 1$/m);
    expect(text).to.match(/^redynamo_db0_keys 1$/m);
    expect(text).to.match(/^redynamo_errors_total\{code="ERR"\} 1$/m);
    expect(text).to.match(/^redynamo_command_duration_seconds_count\{command="get"\} 3$/m);
    expect(text).to.match(
      /^redynamo_command_duration_seconds_bucket\{command="set",le="\+Inf"\} 1$/m,
    );
    for (const line of text.split('\n').filter((one) => one !== '')) {
      expect(line).to.match(/^(# (HELP|TYPE) \S+ .+|[a-z0-9_]+(\{[^}]*\})? [-+0-9.e]+)$/);
    }
  });

  it('reports the serving state on /health and returns 404 for unknown paths', async () => {
    expect(await get('/health')).to.deep.equal({ status: 200, text: 'serving\n' });
    expect((await get('/unknown')).status).to.equal(404);
  });
});
