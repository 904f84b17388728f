/** `redynamo import --follow`: starts a live import and waits until it has caught up. */

import { encodeLossless } from '../../base/lossless-utf8.ts';
import { formatHumanSize } from '../../base/units.ts';
import type { Argument, Connection } from './connection.ts';
import { type Endpoint, formatEndpoint } from './endpoint.ts';
import { ToolError } from './errors.ts';
import type { Progress } from './progress.ts';
import type { Tool, ToolResult } from './tool.ts';

const pollMs = 200;
const caughtUpLagMs = 1000;

/** For each phase: its label, its unit, and the INFO fields of the amount done and the total. */
const phases: { readonly [status: string]: readonly [string, string, string, string] } = {
  downloading: ['Downloading', 'bytes', 'master_sync_read_bytes', 'master_sync_total_bytes'],
  loading: ['Loading', 'keys', 'import_processed_keys', 'import_total_keys'],
};

export async function follow(
  tool: Tool,
  ring: Connection,
  source: Endpoint,
  options: readonly string[],
): Promise<ToolResult> {
  await ring.call('DYN.REPLICAOF', source.host, source.port, ...withAccess(source, options));
  tool.unfinished = 'the import continues; end it with REPLICAOF NO ONE';
  const info = await waitUntilCaughtUp(tool, ring);
  const address = formatEndpoint(source);
  const { projectedBytes, maxmemory } = sizesIn(info);
  const lines = [`The ring is following ${address}. It is read-only until REPLICAOF NO ONE.`];
  if (maxmemory > 0 && projectedBytes > maxmemory)
    lines.push(`Raise maxmemory before you end the import: ${describeSize(info)}.`);
  const snapshotKeys = Number(info.get('import_total_keys'));
  return { json: { following: address, snapshotKeys, projectedBytes, maxmemory }, lines };
}

/** Version 0.3.0 reports neither. */
function sizesIn(info: ReadonlyMap<string, string>): { projectedBytes: number; maxmemory: number } {
  return {
    projectedBytes: Number(info.get('import_projected_bytes') ?? 0),
    maxmemory: Number(info.get('import_maxmemory') ?? 0),
  };
}

function describeSize(info: ReadonlyMap<string, string>): string {
  const { projectedBytes, maxmemory } = sizesIn(info);
  if (projectedBytes === 0) return '';
  const size = `about ${formatHumanSize(projectedBytes)} on the fullest node`;
  if (maxmemory === 0) return size;
  return `${size}, ${Math.ceil((100 * projectedBytes) / maxmemory)}% of its maxmemory`;
}

function withAccess(
  { user, password, tls }: Endpoint,
  others: readonly string[],
): readonly Argument[] {
  const options = [...others, ...(tls ? ['TLS'] : [])];
  if (user !== undefined) options.push('AUTH2', user, password ?? '');
  else if (password !== undefined) options.push('AUTH', password);
  return options.map(encodeLossless);
}

async function waitUntilCaughtUp(
  tool: Tool,
  ring: Connection,
): Promise<ReadonlyMap<string, string>> {
  let shown: { readonly status: string; readonly bar: Progress } | undefined;
  for (;;) {
    const info = await ring.info('replication');
    const number = (field: string): number => Number(info.get(field));
    const [status = '', error] = [info.get('import_status'), info.get('import_last_error')];
    if (status === 'failed') throw new ToolError(`the import failed: ${error}`);
    if (info.get('import_node') === undefined) throw new ToolError('the import was ended');
    if (status === 'streaming' && number('import_lag_ms') < caughtUpLagMs) return info;
    const phase = error ? undefined : phases[status];
    if (phase === undefined) {
      const backlog = `applying ${number('import_lag_bytes')} bytes of commands`;
      tool.terminal.waiting(
        error || (status === 'streaming' ? backlog : 'the source is preparing a snapshot'),
      );
      shown = undefined;
    } else {
      const [label, unit, done, total] = phase;
      if (shown?.status !== status) shown = { status, bar: tool.terminal.progress(label, unit) };
      shown.bar.update(number(done), number(total) || undefined, describeSize(info));
    }
    await tool.sleep(pollMs);
  }
}
