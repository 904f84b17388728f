/**
 * MEMORY STATS and MEMORY DOCTOR. The data is on disk, so both describe this node's process, in the
 * fields that Redis' clients parse. Fields for things that do not exist here are zero.
 */

import { formatHumanSize } from '../../base/units.ts';
import { DoubleReply, MapReply, type Reply, Verbatim } from '../../redis/resp/reply.ts';
import type { Command, CommandContext } from '../core/command.ts';
import type { CommandDeps } from '../core/deps.ts';
import { isClusterEnabled } from '../settings/settings.ts';

/** The doctor mentions a limit from this share of it on. */
const nearLimitShare = 0.9;
const largeClientBytes = 32 * 1024 * 1024;

function clientBufferSizes({ connections }: CommandDeps): readonly number[] {
  return connections.clients.all().map((client) => {
    const { queryBytes, outputBytes } = client.use();
    return queryBytes + outputBytes;
  });
}

async function memoryStats({ coordinator, deps }: CommandContext): Promise<Reply> {
  const length = isClusterEnabled(deps) ? 1 : deps.settings.number('databases');
  const counts = await Promise.all(Array.from({ length }, (_, db) => coordinator.counts(db)));
  const keys = counts.reduce((sum, count) => sum + count.keys, 0);
  const { peakMemoryBytes, residentBytes, usedMemoryBytes } = deps.server.process();
  const clientBytes = clientBufferSizes(deps).reduce((sum, bytes) => sum + bytes, 0);
  const dataBytes = deps.metrics.dataBytes();
  const ratio = (part: number, whole: number): Reply =>
    new DoubleReply(whole > 0 ? part / whole : 0);
  const zeros = (...names: string[]) => names.map((name) => [name, 0] as const);
  const tables = new MapReply(zeros('overhead.hashtable.main', 'overhead.hashtable.expires'));
  return new MapReply([
    ['peak.allocated', peakMemoryBytes],
    ['total.allocated', usedMemoryBytes],
    ...zeros('startup.allocated', 'replication.backlog', 'clients.slaves'),
    ['clients.normal', clientBytes],
    ...zeros('cluster.links', 'aof.buffer', 'lua.caches', 'functions.caches'),
    ...counts.flatMap((count, db) => (count.keys > 0 ? [[`db.${db}`, tables] as const] : [])),
    ['overhead.total', Math.max(clientBytes, usedMemoryBytes - dataBytes)],
    ['keys.count', keys],
    ['keys.bytes-per-key', keys > 0 ? Math.round(dataBytes / keys) : 0],
    ['dataset.bytes', dataBytes],
    ['dataset.percentage', ratio(100 * Math.min(dataBytes, usedMemoryBytes), usedMemoryBytes)],
    ['peak.percentage', ratio(100 * usedMemoryBytes, peakMemoryBytes)],
    ['allocator.allocated', usedMemoryBytes],
    ['allocator.active', usedMemoryBytes],
    ['allocator.resident', usedMemoryBytes],
    ['allocator-fragmentation.ratio', new DoubleReply(1)],
    ['allocator-fragmentation.bytes', 0],
    ['allocator-rss.ratio', new DoubleReply(1)],
    ['allocator-rss.bytes', 0],
    ['rss-overhead.ratio', ratio(residentBytes, usedMemoryBytes)],
    ['rss-overhead.bytes', residentBytes - usedMemoryBytes],
    ['fragmentation', ratio(residentBytes, usedMemoryBytes)],
    ['fragmentation.bytes', residentBytes - usedMemoryBytes],
  ]);
}

function findMemoryProblems(deps: CommandDeps): readonly string[] {
  const { totalSystemMemoryBytes, usedMemoryBytes } = deps.server.process();
  const { usedBytes, limitBytes, evicts } = deps.memory.dataSize;
  const largeClients = clientBufferSizes(deps).filter((bytes) => bytes >= largeClientBytes).length;
  const problems: string[] = [];
  if (usedMemoryBytes >= nearLimitShare * totalSystemMemoryBytes) {
    problems.push(
      `The process uses ${formatHumanSize(usedMemoryBytes)} of the ` +
        `${formatHumanSize(totalSystemMemoryBytes)} available. Lower cache-bytes, or add memory.`,
    );
  }
  if (limitBytes > 0 && !evicts && usedBytes >= nearLimitShare * limitBytes) {
    problems.push(
      `The data takes ${formatHumanSize(usedBytes)}, and writes are refused at the maxmemory of ` +
        `${formatHumanSize(limitBytes)}. The data is on disk, so a higher limit needs no more memory.`,
    );
  }
  if (largeClients > 0) {
    problems.push(
      `Clients with buffers above ${formatHumanSize(largeClientBytes)}: ${largeClients}. ` +
        'Find them with CLIENT LIST, and see client-output-buffer-limit.',
    );
  }
  return problems;
}

function memoryDoctor({ deps }: CommandContext): Reply {
  const problems = findMemoryProblems(deps).map((problem) => ` * ${problem}\n`);
  return new Verbatim(
    problems.length === 0
      ? 'This node has no memory problems.\n'
      : `This node has memory problems:\n\n${problems.join('')}`,
  );
}

const common = { arity: 2, flags: [], group: 'server', since: '4.0.0', syntax: '' } as const;

export const memoryReportCommands: readonly Command[] = [
  { ...common, name: 'stats', summary: 'Return details about memory usage', handler: memoryStats },
  { ...common, name: 'doctor', summary: 'Describe any memory problems', handler: memoryDoctor },
];
