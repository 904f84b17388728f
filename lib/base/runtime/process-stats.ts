/** Process statistics and resource limits. They are shared by all nodes running in the process. */
import { totalmem } from 'node:os';
import { monitorEventLoopDelay } from 'node:perf_hooks';
import type { ProcessStats } from './interfaces.ts';

const nanosecondsPerMs = 1e6;
const resolutionMs = 10;

const delay = monitorEventLoopDelay({ resolution: resolutionMs });
let memory = process.memoryUsage();

/**
 * Starts monitoring event-loop delay and returns a function that samples the process statistics.
 */
export function createProcessSampler(): () => ProcessStats {
  delay.enable();
  return () => {
    const { heapUsed, external, rss } = memoryUsage();
    const usage = process.resourceUsage();
    return {
      processId: process.pid,
      uptimeMs: Math.floor(process.uptime() * 1000),
      os: `${process.platform} ${process.arch}`,
      nodeVersion: process.version,
      executable: process.argv[1] ?? process.execPath,
      usedMemoryBytes: heapUsed + external,
      residentBytes: rss,
      peakMemoryBytes: usage.maxRSS * 1024,
      totalSystemMemoryBytes: totalmem(),
      userCpuSeconds: usage.userCPUTime / 1e6,
      systemCpuSeconds: usage.systemCPUTime / 1e6,
      eventLoopDelayP99Ms: Math.max(0, delay.percentile(99) / nanosecondsPerMs - resolutionMs),
    };
  };
}

/**
 * Node opens a file to read memory usage. If no descriptor is available, returns the previous
 * reading.
 */
function memoryUsage(): NodeJS.MemoryUsage {
  try {
    memory = process.memoryUsage();
  } catch {}
  return memory;
}

/** Returns the machine's memory, or the container's limit if that is lower. */
export function systemMemoryLimit(): number {
  return Math.min(totalmem(), process.constrainedMemory() || Number.POSITIVE_INFINITY);
}

/** Returns the soft limit on file descriptors, or Infinity if there is none. */
export function maxOpenFiles(): number {
  const { report } = process;
  // Otherwise the report does a reverse DNS lookup for every socket address.
  const excludesNetwork: unknown = Reflect.get(report, 'excludeNetwork');
  Reflect.set(report, 'excludeNetwork', true);
  const { userLimits } = report.getReport() as {
    readonly userLimits?: { readonly open_files: { readonly soft: number | 'unlimited' } };
  };
  Reflect.set(report, 'excludeNetwork', excludesNetwork);
  const max = userLimits?.open_files.soft;
  return typeof max === 'number' ? max : Number.POSITIVE_INFINITY;
}
