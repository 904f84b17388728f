/** Fetches ring reports from one node. */

import { isResponding } from '../../cluster/status/health-core.ts';
import type { NodeReport, NodeVitals, RingReport } from '../../cluster/status/ring-report.ts';
import { Connection } from './connection.ts';
import { isTemporary, ServerError, ToolError } from './errors.ts';
import type { Tool } from './tool.ts';

const pollIntervalMs = 250;
const outdatedMemberTimeoutMs = 2000;

export async function fetchReport(tool: Tool, connection: Connection): Promise<RingReport> {
  const report: RingReport = JSON.parse(await requestReport(connection));
  const complete = async (node: NodeReport): Promise<NodeReport> =>
    node.vitals === null && isResponding(node)
      ? { ...node, vitals: await askOutdatedMember(tool, node) }
      : node;
  return { ...report, nodes: await Promise.all(report.nodes.map(complete)) };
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
      const report = await fetchReport(tool, connection);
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
    throw new ToolError(`${address} runs version ${version}; connect to an upgraded member`);
  }
}

/** Version 0.2.0 reports its state only to clients. Returns null if the tool cannot query it. */
async function askOutdatedMember(
  tool: Tool,
  { id, host, port }: NodeReport,
): Promise<NodeVitals | null> {
  let connection: Connection | undefined;
  try {
    const endpoint = { ...tool.endpoint, host, port, path: undefined };
    connection = await Connection.open(endpoint, outdatedMemberTimeoutMs);
    const info = new Map([
      ...(await connection.info('server')),
      ...(await connection.info('dynamo')),
    ]);
    return info.get('node_id') === id ? vitalsFromInfo(info) : null;
  } catch (error) {
    if (!(error instanceof ToolError)) throw error;
    return null;
  } finally {
    connection?.close();
  }
}

function vitalsFromInfo(info: ReadonlyMap<string, string>): NodeVitals {
  const number = (name: string): number => Number(info.get(name) ?? 0);
  const isServing = number('serving') === 1;
  return {
    version: info.get('redynamo_version') ?? '',
    notReadyReason: isServing ? '' : 'not serving',
    storageState: info.get('storage_state') ?? '',
    ringVersion: number('ring_version'),
    unreachableMembers: Math.max(0, number('members') - number('members_up')),
    storageBytes: number('storage_bytes'),
    records: number('records'),
    hints: number('hints_pending'),
    term: 0,
    elections: 0,
    incompleteLoads: 0,
    pendingPartitions: number('transfer_partitions_pending'),
    isChanging: number('ring_transition') !== 0,
    hasLayoutConflict: number('layout_conflict') === 1,
    isDiskFull: number('disk_full') === 1,
    servesReplicas: info.get('storage_state') !== 'fenced',
  };
}
