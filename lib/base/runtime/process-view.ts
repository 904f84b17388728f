/** What Node says of its process, when asked. It belongs to all nodes that run in it. */
import { totalmem } from 'node:os';
import { monitorEventLoopDelay } from 'node:perf_hooks';
import type { ProcessFacts } from './ports.ts';

const nanosecondsPerMs = 1e6;
const resolutionMs = 10;

const delay = monitorEventLoopDelay({ resolution: resolutionMs });
let memory = process.memoryUsage();

/** Begins to watch the event loop; the function returned takes a snapshot. */
export function processFacts(): () => ProcessFacts {
  delay.enable();
  return () => {
    const { heapUsed, external, rss } = memoryUsage();
    const use = process.resourceUsage();
    return {
      processId: process.pid,
      uptimeMs: Math.floor(process.uptime() * 1000),
      os: `${process.platform} ${process.arch}`,
      nodeVersion: process.version,
      executable: process.argv[1] ?? process.execPath,
      usedMemoryBytes: heapUsed + external,
      residentBytes: rss,
      peakMemoryBytes: use.maxRSS * 1024,
      totalSystemMemoryBytes: totalmem(),
      userCpuSeconds: use.userCPUTime / 1e6,
      systemCpuSeconds: use.systemCPUTime / 1e6,
      eventLoopDelayP99Ms: Math.max(0, delay.percentile(99) / nanosecondsPerMs - resolutionMs),
    };
  };
}

/** Node opens a file to find out. Without a descriptor for that, it is what it was. */
function memoryUsage(): NodeJS.MemoryUsage {
  try {
    memory = process.memoryUsage();
  } catch {}
  return memory;
}

/** What the machine has, or the process may use of it, as in a container. */
export function memoryMaxBytes(): number {
  return Math.min(totalmem(), process.constrainedMemory() || Number.POSITIVE_INFINITY);
}

/** How many files and sockets the process may have open; Infinity where there is no such limit. */
export function openFilesMax(): number {
  const { report } = process;
  // Else Node looks up the names of all addresses.
  const excludesNetwork: unknown = Reflect.get(report, 'excludeNetwork');
  Reflect.set(report, 'excludeNetwork', true);
  const { userLimits } = report.getReport() as {
    readonly userLimits?: { readonly open_files: { readonly soft: number | 'unlimited' } };
  };
  Reflect.set(report, 'excludeNetwork', excludesNetwork);
  const max = userLimits?.open_files.soft;
  return typeof max === 'number' ? max : Number.POSITIVE_INFINITY;
}
