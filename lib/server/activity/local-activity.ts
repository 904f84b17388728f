/** Summarizes this node's command statistics and slow log. */
import { quoteArgument } from '../../commands/diagnostics/request-format.ts';
import type { SlowLogEntry } from '../../commands/diagnostics/slow-log.ts';
import type { Dispatcher } from '../../commands/dispatch/dispatcher.ts';
import type { SlowRequest, TrafficTotals } from './activity-messages.ts';

/** Older entries are left out, both for each member and for the whole ring. */
export const maxSlowRequests = 50;
/** Longer texts lose their middle, because the last argument says what the request waited for. */
const maxTextLength = 600;

export function localTraffic({ statistics, commandCounters }: Dispatcher): TrafficTotals {
  const durations = new Map<number, number>();
  for (const counters of commandCounters) counters.durations.addStepsTo(durations);
  return { commands: statistics.commands, errors: statistics.errors, durations };
}

export function summarizeSlowLog(entries: readonly SlowLogEntry[]): readonly SlowRequest[] {
  return entries
    .slice(0, maxSlowRequests)
    .map(({ atSeconds, durationUs, args, address, name }) => ({
      atSeconds,
      durationUs,
      command: abbreviate(args.map(formatArgument).join(' ')),
      client: abbreviate(name === '' ? address : `${name} (${address})`),
    }));
}

/** Keeps printable UTF-8 readable, and escapes anything else as redis-cli does. */
function formatArgument(argument: Buffer): string {
  const text = argument.toString();
  if (/[\p{C}\ufffd]/u.test(text)) return quoteArgument(argument);
  return /^$|^"|\s/.test(text) ? JSON.stringify(text) : text;
}

function abbreviate(text: string): string {
  const half = maxTextLength / 2;
  return text.length <= maxTextLength ? text : `${text.slice(0, half)} … ${text.slice(-half)}`;
}
