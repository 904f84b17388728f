import type { RingReport } from '../../cluster/status/ring-report.ts';
import type { Connection } from './connection.ts';
import { isTemporary, ServerError, ToolError } from './errors.ts';
import type { Tool } from './tool.ts';

const pollIntervalMs = 250;

export async function fetchReport(connection: Connection): Promise<RingReport> {
  return JSON.parse(await requestReport(connection));
}

/**
 * Polls until `isDone` accepts a report. While the node is unreachable or starting, it calls
 * `onFailure` and reconnects.
 */
export async function pollReports(
  tool: Tool,
  isDone: (report: RingReport) => boolean,
  onFailure = (reason: string): void => tool.waitingFor(reason),
): Promise<RingReport> {
  let connection: Connection | undefined;
  for (;;) {
    try {
      connection ??= await tool.connect();
      const report = await fetchReport(connection);
      if (isDone(report)) return report;
    } catch (error) {
      if (!isTemporary(error)) throw error;
      if (!(error instanceof ServerError)) connection = undefined;
      onFailure(error.message);
    }
    await tool.sleep(pollIntervalMs);
  }
}

async function requestReport(connection: Connection): Promise<string> {
  try {
    return await connection.call<string>('DYN.RING', 'REPORT');
  } catch (error) {
    if (!(error instanceof ServerError && error.prefix === 'ERR')) throw error;
    const server = await connection.info('server').catch(() => Promise.reject(error));
    const version = server.get('redynamo_version');
    const { address } = connection;
    if (version === undefined)
      throw new ToolError(`${address} is not a Redynamo node; check -h and -p`);
    if (!/^0\.[12]\./.test(version)) throw error;
    throw new ToolError(`${address} runs version ${version}; this tool needs 0.3.0 or later`);
  }
}
