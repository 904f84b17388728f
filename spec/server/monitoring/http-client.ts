/** Helpers for tests that read `metrics-port`. */
import { once } from 'node:events';
import { type RequestOptions, request } from 'node:http';
import { expect } from 'chai';

export async function httpGet(
  port: number,
  path: string,
  options: RequestOptions = {},
): Promise<{ status: number; text: string }> {
  const sent = request({ host: '127.0.0.1', port, path, agent: false, ...options }).end();
  const [response] = await once(sent, 'response');
  const chunks = await response.setEncoding('utf8').toArray();
  return { status: response.statusCode, text: chunks.join('') };
}

/**
 * Scrapes `/metrics` and returns the values by series name without the prefix, such as
 * `keys{db="0"}`.
 */
export async function scrape(port: number): Promise<Record<string, number>> {
  const { status, text } = await httpGet(port, '/metrics');
  expect(status).to.equal(200);
  const samples = [...text.matchAll(/^redynamo_(.+) (\S+)$/gm)];
  return Object.fromEntries(samples.map(([, series, value]) => [series, Number(value)]));
}
