/** Adjusts V8's garbage collector and compiler. These settings affect the whole process. */

import { getHeapStatistics, setFlagsFromString } from 'node:v8';
import { heapGrowthPercent, type MemoryNeeds, standardGrowthPercent } from './heap-pacing.ts';

const samplePeriodMs = 250;
const longTickMs = 200;

export function tuneMemory(): void {
  // Few objects survive a scavenge, so parallel scavenging costs more than it saves. Disabling it
  // reduces the CPU use of a ring on one machine by about 10%.
  setFlagsFromString('--no-parallel-scavenge');
  // Once a burst of requests has survived a scavenge, V8 allocates such objects in the old generation
  // (pretenuring), where dead ones keep young ones alive: a scavenge then takes eight times as long.
  setFlagsFromString('--no-allocation-site-pretenuring');
  // On a machine with plenty of memory, V8 lets the heap grow to four times the live data before a
  // full GC. As collections are loaded and evicted, that would far exceed `cache-bytes`.
  setFlagsFromString(`--heap-growing-percent=${standardGrowthPercent}`);
  // V8's compilation cache would retain 3 KB or more per Lua script long after the script is evicted.
  setFlagsFromString('--no-compilation-cache');
}

/**
 * Adapts the growth of the heap to its size. The returned function must be called during long ticks,
 * which block the sampling timer while the heap grows. Only ring members detect long ticks.
 */
export function paceHeapGrowth(getNeeds: () => MemoryNeeds): (workedMs: number) => void {
  let current = standardGrowthPercent;
  let longWorkEndsAtMs = 0;
  const sample = (workedMs = 0): void => {
    const nowMs = performance.now();
    // Keep the higher limit while the transaction commits, which takes about as long as it ran.
    if (workedMs >= longTickMs) longWorkEndsAtMs = nowMs + workedMs;
    const usedBytes = getHeapStatistics().used_heap_size;
    const percent = heapGrowthPercent(usedBytes, getNeeds(), nowMs < longWorkEndsAtMs);
    if (percent !== current) setFlagsFromString(`--heap-growing-percent=${percent}`);
    current = percent;
  };
  setInterval(sample, samplePeriodMs).unref();
  return sample;
}

export function tuneCompilerForSingleNode(): void {
  raiseInliningBudget();
}

/**
 * In a ring, a request passes through far more functions than on a single node, so compiling them is a
 * cost of its own.
 */
export function tuneCompilerForRing(): void {
  // Each is called too rarely to leave the interpreter soon. Starting with baseline code saves about
  // 7% of the CPU time of a new process that serves a job queue.
  setFlagsFromString('--always-sparkplug');
  // Most loops run once or twice. Without a second copy of each, a new process needs about 7% less CPU
  // time, and the optimized code is just as fast.
  setFlagsFromString('--no-turbo-loop-peeling');
  raiseInliningBudget();
}

/** V8 would stop inlining early in a chain of calls. Twice the budget saves 10 to 15% on the main thread. */
function raiseInliningBudget(): void {
  setFlagsFromString('--max-inlined-bytecode-size-cumulative=2000');
}
