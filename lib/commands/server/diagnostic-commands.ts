/** MONITOR, SLOWLOG and LATENCY: diagnostics for a running server. */
import { RedisError } from '../../base/errors.ts';
import { MapReply, noReply, ok, type Reply, Verbatim } from '../../redis/resp/reply.ts';
import type { Command, CommandContext, CommandEntry } from '../core/command.ts';
import { helpSubcommand } from '../core/help.ts';
import { parseIntegerInRange } from '../protocol/arguments.ts';
import { wrongSubcommand } from '../protocol/errors.ts';

function monitor({ session, deps, diagnostics, batched }: CommandContext): Reply {
  if (batched) throw new RedisError("ERR MONITOR isn't allowed for DENY BLOCKING client");
  const client = deps.connections.clients.byId(session.id);
  if (client === undefined || session.isMonitor) return noReply;
  diagnostics.monitor(client);
  return ok;
}

const defaultCount = 10;

function slowLogGet({ diagnostics }: CommandContext, args: readonly Buffer[]): Reply {
  const text = 'ERR count should be greater than or equal to -1';
  const [, , countArgument] = args;
  if (args.length > 3) throw new RedisError(wrongSubcommand('slowlog', args[1]));
  const count =
    countArgument === undefined
      ? defaultCount
      : parseIntegerInRange(countArgument, -1, Number.MAX_SAFE_INTEGER, text);
  const { entries } = diagnostics.slowLog;
  return entries
    .slice(0, count < 0 ? entries.length : count)
    .map((entry) => [
      ...[entry.id, entry.atSeconds, entry.durationUs],
      ...[entry.args, entry.address, entry.name],
    ]);
}

function doctor({ diagnostics }: CommandContext): Reply {
  const { latency } = diagnostics;
  if (!latency.isOn) {
    return new Verbatim(
      'Latency monitoring is off. CONFIG SET latency-monitor-threshold MILLISECONDS turns it on.\n',
    );
  }
  const lines = latency.latest().map(({ event, last, worstMs }) => {
    const spikes = latency.spikes(event);
    const averageMs = Math.round(spikes.reduce((sum, { ms }) => sum + ms, 0) / spikes.length);
    return (
      `${event}: ${spikes.length} spikes, ${averageMs} ms on average, ${worstMs} ms at worst, ` +
      `the last one ${last.ms} ms`
    );
  });
  if (lines.length === 0) return new Verbatim('No spike has been seen.\n');
  const advice =
    'SLOWLOG GET has the requests; their time includes the disk and the other nodes. ' +
    'event_loop_delay_p99_ms in INFO tells how busy the process is.';
  return new Verbatim(`${[...lines, advice].join('\n')}\n`);
}

function histogram({ commands }: CommandContext, args: readonly Buffer[]): Reply {
  const requested = args.slice(2).map((name) => commands.findByFullName(`${name}`));
  const found =
    args.length > 2 ? requested.flatMap((entry) => withSubcommands(entry)) : commands.all;
  return new MapReply(
    found
      .filter(({ counters }) => counters.durations.count > 0)
      .map(({ fullName, counters }) => [
        fullName,
        new MapReply([
          ['calls', counters.durations.count],
          ['histogram_usec', new MapReply(counters.durations.cumulative())],
        ]),
      ]),
  );
}

function withSubcommands(entry: CommandEntry | undefined): readonly CommandEntry[] {
  return entry === undefined ? [] : [entry, ...entry.subcommands.entries];
}

function resetLatency(
  { diagnostics: { latency } }: CommandContext,
  args: readonly Buffer[],
): Reply {
  const events = args.length > 2 ? args.slice(2).map(String) : latency.events;
  return events.filter((event) => latency.reset(event)).length;
}

const common = { group: 'server' } as const;
const logFlags = ['admin', 'loading', 'stale'] as const;
const adminFlags = ['admin', 'noscript', 'loading', 'stale'] as const;

const slowLogSubcommands: readonly Command[] = [
  {
    ...common,
    name: 'get',
    arity: -2,
    flags: logFlags,
    since: '2.2.12',
    summary: "Get the slow log's entries",
    syntax: '[count]',
    handler: slowLogGet,
  },
  {
    ...common,
    name: 'len',
    arity: 2,
    flags: logFlags,
    since: '2.2.12',
    summary: "Get the slow log's length",
    syntax: '',
    handler: ({ diagnostics }) => diagnostics.slowLog.entries.length,
  },
  {
    ...common,
    name: 'reset',
    arity: 2,
    flags: logFlags,
    since: '2.2.12',
    summary: 'Clear all entries from the slow log',
    syntax: '',
    handler: ({ diagnostics }) => {
      diagnostics.slowLog.clear();
      return ok;
    },
  },
  helpSubcommand('server', '6.2.0'),
];

const latencySubcommands: readonly Command[] = [
  {
    ...common,
    name: 'latest',
    arity: 2,
    flags: adminFlags,
    since: '2.8.13',
    summary: 'Return the latest latency samples for all events',
    syntax: '',
    handler: ({ diagnostics }) =>
      diagnostics.latency
        .latest()
        .map(({ event, last, worstMs }) => [event, last.atSeconds, last.ms, worstMs]),
  },
  {
    ...common,
    name: 'history',
    arity: 3,
    flags: adminFlags,
    since: '2.8.13',
    summary: 'Return timestamp-latency samples for the event',
    syntax: 'event',
    handler: ({ diagnostics }, args) =>
      diagnostics.latency.spikes(`${args[2]}`).map(({ atSeconds, ms }) => [atSeconds, ms]),
  },
  {
    ...common,
    name: 'reset',
    arity: -2,
    flags: adminFlags,
    since: '2.8.13',
    summary: 'Reset latency data for one or more events',
    syntax: '[event [event ...]]',
    handler: resetLatency,
  },
  {
    ...common,
    name: 'doctor',
    arity: 2,
    flags: adminFlags,
    since: '2.8.13',
    summary: 'Return a human readable latency analysis report',
    syntax: '',
    handler: doctor,
  },
  {
    ...common,
    name: 'histogram',
    arity: -2,
    flags: adminFlags,
    since: '7.0.0',
    summary: 'Return the cumulative distribution of command latencies',
    syntax: '[command [command ...]]',
    handler: histogram,
  },
  helpSubcommand('server', '2.8.13'),
];

export const diagnosticCommands: readonly Command[] = [
  {
    ...common,
    name: 'monitor',
    arity: 1,
    flags: adminFlags,
    since: '1.0.0',
    summary: 'Listen for all requests received by the server in real time',
    syntax: '',
    handler: monitor,
  },
  {
    ...common,
    name: 'slowlog',
    arity: -2,
    flags: [],
    since: '2.2.12',
    summary: 'A container for slow log commands',
    syntax: '',
    subcommands: slowLogSubcommands,
  },
  {
    ...common,
    name: 'latency',
    arity: -2,
    flags: [],
    since: '2.8.13',
    summary: 'A container for latency diagnostics commands',
    syntax: '',
    subcommands: latencySubcommands,
  },
];
