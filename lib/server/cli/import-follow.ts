/** `redynamo import --follow`: starts a live import and waits until it has caught up. */

import { encodeLossless } from '../../base/lossless-utf8.ts';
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
  flushes: boolean,
): Promise<ToolResult> {
  await ring.call('DYN.REPLICAOF', source.host, source.port, ...optionsFor(source, flushes));
  tool.unfinished = 'the import continues; end it with REPLICAOF NO ONE';
  const info = await waitUntilCaughtUp(tool, ring);
  const address = formatEndpoint(source);
  return {
    json: { following: address, snapshotKeys: Number(info.get('import_total_keys')) },
    lines: [`The ring is following ${address}. It is read-only until REPLICAOF NO ONE.`],
  };
}

function optionsFor({ user, password, tls }: Endpoint, flushes: boolean): readonly Argument[] {
  const options = [...(flushes ? ['FLUSH'] : []), ...(tls ? ['TLS'] : [])];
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
      shown.bar.update(number(done), number(total) || undefined);
    }
    await tool.sleep(pollMs);
  }
}
