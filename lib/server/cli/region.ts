/** The commands `region status`, `region wait` and `region remove`. */

import { formatHumanSize } from '../../base/units.ts';
import type { RegionsReport } from '../../cluster/status/ring-report.ts';
import type { Connection } from './connection.ts';
import { ServerError, ToolError } from './errors.ts';
import { fetchReport } from './ring-client.ts';
import { formatTable, printable } from './text.ts';
import type { Tool, ToolCommand, ToolResult } from './tool.ts';

const defaultWaitSeconds = 600;

export const regionCommands: ToolCommand = (program, action) => {
  const region = program.command('region').description('inspect and change the linked regions');
  region
    .command('status')
    .description('show the state and lag of each region, and what blocks reaping')
    .action(action(status));
  region
    .command('wait')
    .summary('wait until every region holds all earlier writes')
    .description(
      'Wait until every region holds all writes that any of them has acknowledged so far. ' +
        `The default --timeout is ${defaultWaitSeconds} seconds.`,
    )
    .action(action(wait, { timeout: defaultWaitSeconds }));
  region
    .command('remove')
    .description('permanently remove another region')
    .argument('<name>', 'the name of the region')
    .action(action(remove));
};

async function fetchRegions(connection: Connection): Promise<RegionsReport> {
  const { regions } = await fetchReport(connection);
  if (regions === undefined) throw new ToolError(`${connection.address} has no 'region' directive`);
  return regions;
}

async function status(tool: Tool): Promise<ToolResult> {
  const report = await fetchRegions(await tool.connect());
  const { detail, name, others, reapingBlockedMs, reapingBlocker, state } = report;
  const table = formatTable(
    ['REGION', 'STATE', 'LAG', 'DELIVERY LAG', 'BACKLOG', 'ROUND TRIP', 'CLOCK'],
    others.map((region) => [
      region.name,
      region.state,
      formatSeconds(region.lagMs),
      formatSeconds(region.deliveryLagMs),
      formatHumanSize(region.backlogBytes),
      `${region.roundTripMs} ms`,
      `${region.clockOffsetMs > 0 ? '+' : ''}${region.clockOffsetMs} ms`,
    ]),
  );
  const problems = others.filter((one) => one.detail).map((one) => `${one.name}: ${one.detail}`);
  const reaping = `Reaping has been blocked for ${formatSeconds(reapingBlockedMs)}: ${reapingBlocker}`;
  const notes = [
    `This is region ${name} (${state})${detail && `: ${detail}`}`,
    ...problems,
    ...(reapingBlocker === '' ? [] : [reaping]),
  ];
  const lines = others.length === 0 ? ['No other region is linked.'] : [...table, ''];
  return { json: report, lines: [...lines, ...notes.map((note) => printable(note))] };
}

/** Each attempt waits for the writes up to its own start, so it must be given time to outlast the lag. */
async function wait(tool: Tool): Promise<ToolResult> {
  const connection = await tool.connect();
  await fetchRegions(connection);
  for (let timeoutMs = 2000; ; timeoutMs *= 2) {
    connection.setReplyTimeout(timeoutMs + tool.replyTimeoutMs);
    try {
      await connection.call('DYN.REGION', 'WAIT', timeoutMs);
      return { json: { isCaughtUp: true }, lines: ['Every region holds all earlier writes.'] };
    } catch (error) {
      if (!(error instanceof ServerError && error.prefix === 'TRYAGAIN')) throw error;
      tool.waitingFor(error.message);
    }
  }
}

async function remove(tool: Tool, name: string): Promise<ToolResult> {
  const connection = await tool.connect();
  const region = (await fetchRegions(connection)).others.find((one) => one.name === name);
  if (region !== undefined)
    await tool.terminal.confirm(
      `Remove region ${name} (${region.state})? Its writes of the last ` +
        `${formatSeconds(region.lagMs)} may be lost, and it can only return empty.`,
    );
  await connection.call('DYN.REGION', 'REMOVE', name);
  return { json: { removed: name }, lines: [`Region ${printable(name)} has been removed.`] };
}

function formatSeconds(ms: number): string {
  return `${(ms / 1000).toFixed(1)} s`;
}
