/** Adjusts V8's garbage collector and compiler. These settings affect the whole process. */

import { getHeapStatistics, setFlagsFromString } from 'node:v8';
import { CompilerPacing } from './compiler-pacing.ts';
import { heapGrowthPercent, type MemoryNeeds, standardGrowthPercent } from './heap-pacing.ts';

const samplePeriodMs = 250;
const longTickMs = 200;
/** Values of V8's function filters. */
const allFunctions = '*';
const noFunctions = '~';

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
 * Adapts the heap's growth and the compiler to the load of a ring member. The returned function must be
 * called during long ticks, which block the sampling timer. Only ring members detect long ticks.
 */
export function adaptToLoad(getNeeds: () => MemoryNeeds): (workedMs: number) => void {
  const pacing = new CompilerPacing();
  const setGrowthPercent = flagSetter('heap-growing-percent');
  const setTurbofanFilter = flagSetter('turbo-filter');
  let longWorkEndsAtMs = 0;
  const sample = (workedMs = 0): void => {
    const atMs = performance.now();
    // Keep the higher limit while the transaction commits, which takes about as long as it ran.
    if (workedMs >= longTickMs) longWorkEndsAtMs = atMs + workedMs;
    const usedBytes = getHeapStatistics().used_heap_size;
    setGrowthPercent(heapGrowthPercent(usedBytes, getNeeds(), atMs < longWorkEndsAtMs));
    const { user, system } = process.threadCpuUsage();
    const isBusy = pacing.isBusy({ atMs, cpuMs: (user + system) / 1000 });
    // V8 offers a function that the filter has rejected again later, unlike one whose budget was raised.
    setTurbofanFilter(isBusy ? allFunctions : noFunctions);
  };
  setTurbofanFilter(noFunctions);
  setInterval(sample, samplePeriodMs).unref();
  return sample;
}

/** Returns a function that sets a flag, unless it already has that value. */
function flagSetter(name: string): (value: string | number) => void {
  let current: string | number | undefined;
  return (value) => {
    if (value !== current) setFlagsFromString(`--${name}=${value}`);
    current = value;
  };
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
  setFlagsFromString('--no-maglev-loop-peeling');
  // Maglev then inlines only small functions. Hot code is compiled again by TurboFan, which inlines more.
  setFlagsFromString('--max-maglev-inlined-bytecode-size=0');
  // TurboFan saves little over Maglev per call, so it pays only for functions that run very often.
  setFlagsFromString('--invocation-count-for-turbofan=10000');
  raiseInliningBudget();
}

/** V8 would stop inlining early in a chain of calls. Twice the budget saves 10 to 15% on the main thread. */
function raiseInliningBudget(): void {
  setFlagsFromString('--max-inlined-bytecode-size-cumulative=2000');
}
