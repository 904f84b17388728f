import { expect } from 'chai';
import { encodeRequest, RawClient } from '../../support/raw-client.ts';
import { until } from '../../support/ring-process.ts';
import { TestServer } from './fake-dispatch.ts';

describe('pipeline limit on in-flight bytes', () => {
  const value = Buffer.alloc(4 * 1024 * 1024, 'v');
  let test: TestServer;
  let client: RawClient;

  beforeEach(async () => {
    test = new TestServer();
    await test.server.listen();
    client = await RawClient.connect(test.port);
  });

  afterEach(async () => {
    await client.close();
    await test.close();
  });

  async function completeRequest(name: string, reply: Buffer | string = name): Promise<unknown> {
    await until(`${name} has started`, async () => test.dispatch.isPending(name));
    test.dispatch.answer(name, reply);
    return client.next();
  }

  /**
   * Waits for the named request to start, allows further event-loop iterations, then returns the
   * number of started requests.
   */
  async function startedAfter(name: string): Promise<number> {
    await until(`${name} has started`, async () => test.dispatch.isPending(name));
    for (let tick = 0; tick < 100; tick += 1) await new Promise(setImmediate);
    return test.dispatch.started.length;
  }

  it('counts the arguments of in-flight requests toward the byte limit', async () => {
    for (const name of 'abcd') client.send(encodeRequest('LATER', name, value));
    client.send('LATER e\r\n');
    expect(await startedAfter('d')).to.equal(4);
    for (const name of 'abcde') expect(await completeRequest(name)).to.equal(name);
  });

  it('counts estimated reply sizes toward the byte limit after a large reply', async () => {
    client.send('LATER first\r\n');
    await completeRequest('first', value);
    client.send([...'abcdef'].map((name) => `LATER ${name}\r\n`).join(''));
    expect(await startedAfter('d')).to.equal(5);
    for (const name of 'abcdef') expect(await completeRequest(name)).to.equal(name);
  });
});
