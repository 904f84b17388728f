/** The commands `status`, `health` and `wait`. */

import { formatHumanSize } from '../../base/units.ts';
import { findSharedPrefixes, judgeHealth } from '../../cluster/status/health-core.ts';
import type {
  HealthVerdict,
  NodeReport,
  RingReport,
  SharedPrefix,
} from '../../cluster/status/ring-report.ts';
import { formatEndpoint } from './endpoint.ts';
import { ToolError } from './errors.ts';
import { fetchReport, pollReports } from './ring-client.ts';
import { formatShare, formatTable, printable } from './text.ts';
import type { Tool, ToolCommand, ToolResult } from './tool.ts';

const defaultWaitSeconds = 600;
/** Members answer at different moments, so one report can miss a hint that is being handed on. */
const safeReportsNeeded = 2;

export const statusCommands: ToolCommand = (program, action) => {
  program
    .command('status')
    .description('show every node and the health of the ring')
    .action(action(status));
  program
    .command('health')
    .summary('check the health of the ring')
    .description(
      'Exit with 0 if the ring is healthy, 1 if it is degraded and 5 if it is unavailable.',
    )
    .action(action(health));
  program
    .command('wait')
    .summary('wait until it is safe to restart the next node')
    .description(
      'Wait until all members are ready and connected, and no hints or transfers are pending. ' +
        `The node may still be starting. The default --timeout is ${defaultWaitSeconds} seconds.`,
    )
    .action(action(wait, { timeout: defaultWaitSeconds }));
};

async function status(tool: Tool): Promise<ToolResult> {
  const report = await fetchReport(await tool.connect());
  const verdict = judgeHealth(report);
  const table =
    report.detachedReason === '' ? [...formatNodes(report, tool.endpoint.host), ''] : [];
  const crossGroupPrefixes = findSharedPrefixes(report);
  return {
    json: { ...verdict, ...report, crossGroupPrefixes },
    lines: [...table, ...formatPrefixes(crossGroupPrefixes), formatVerdict(verdict)],
  };
}

function formatPrefixes(prefixes: readonly SharedPrefix[]): string[] {
  if (prefixes.length === 0) return [];
  return [
    'Recent transactions on these key prefixes were slow because their keys have different owners:',
    ...prefixes.map(({ prefix, transactions }) => `  ${printable(prefix)} (${transactions})`),
    'Give keys that are used together a hash tag, or list their prefix in colocated-prefixes for a new ring.',
    '',
  ];
}

async function health(tool: Tool): Promise<ToolResult> {
  const report = await fetchReport(await tool.connect());
  const verdict = judgeHealth(report);
  const omitted = verdict.problems.filter((problem) => !verdict.summary.includes(problem));
  const outcomes = { healthy: 'ok', degraded: 'failed', unavailable: 'unavailable' } as const;
  return {
    json: { ...verdict, partitions: report.partitions },
    lines: [formatVerdict(verdict), ...omitted.map((problem) => `  ${problem}`)],
    outcome: outcomes[verdict.status],
  };
}

async function wait(tool: Tool): Promise<ToolResult> {
  let safeReports = 0;
  const onBlocked = (reason: string): void => {
    safeReports = 0;
    tool.waitingFor(reason);
  };
  const isSafe = (report: RingReport): boolean => {
    if (report.detachedReason !== '') throw new ToolError(report.detachedReason);
    const { restartBlockers } = judgeHealth(report);
    if (restartBlockers.length > 0) onBlocked(restartBlockers.join('; '));
    else safeReports += 1;
    return safeReports === safeReportsNeeded;
  };
  const report = await pollReports(tool, isSafe, onBlocked);
  const verdict = judgeHealth(report);
  const { n, r, w } = report.quorum;
  const keepsQuorum = n > Math.max(r, w);
  const conclusion = keepsQuorum
    ? 'It is safe to restart one node.'
    : `Nothing is pending, but with N=${n}, R=${r} and W=${w}, requests can fail during a restart.`;
  return { json: { ...verdict, keepsQuorum }, lines: [formatVerdict(verdict), conclusion] };
}

export function formatVerdict({ status, summary }: HealthVerdict): string {
  return `${status}: ${summary}`;
}

/** `contactedHost` stands in for the host of a single node that listens on all interfaces. */
function formatNodes({ nodes }: RingReport, contactedHost: string): string[] {
  const showsTransfers = nodes.some(({ transfer }) => transfer.total > 0);
  const head = ['NODE', 'ADDRESS', 'STATE', 'ZONE', 'VERSION', 'SHARE', 'SIZE', 'HINTS'];
  const showsElections = nodes.some(({ vitals }) => vitals?.elections);
  if (showsElections) head.push('TERM', 'ELECTIONS', 'INCOMPLETE');
  const row = ({ name, host, port, state, zone, share, vitals, transfer }: NodeReport) => [
    name,
    formatEndpoint({ host: host || contactedHost, port }),
    state,
    zone || '-',
    vitals?.version ?? '-',
    formatShare(share),
    vitals === null ? '-' : formatHumanSize(vitals.storageBytes),
    vitals?.hints ?? '-',
    ...(showsElections
      ? [vitals?.term, vitals?.elections, vitals?.incompleteLoads].map((count) => count ?? '-')
      : []),
    ...(showsTransfers ? [transfer.total > 0 ? `${transfer.done}/${transfer.total}` : '-'] : []),
  ];
  return formatTable(showsTransfers ? [...head, 'RECEIVED'] : head, nodes.map(row));
}
