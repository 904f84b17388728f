/**
 * The server side of `Probe`, preloaded so that it works with any build. SIGUSR2 alternately starts
 * and stops a recording. Each signal is answered with a JSON file named after the process ID.
 */
import { renameSync, writeFileSync } from 'node:fs';
import { Session } from 'node:inspector/promises';
import { join } from 'node:path';
import { GCProfiler, getHeapStatistics } from 'node:v8';

const { BENCH_PROBE_KIND: kind, BENCH_PROBE_DIR: directory } = process.env;
const samplingIntervalMicros = 500;

/** Each recorder returns a function that stops it and returns the recording. */
const recorders = { profile: recordProfile, counters: recordAllocation };
let stop;
process.on('SIGUSR2', async () => {
  const recording = await stop?.();
  stop = stop === undefined ? await recorders[kind]() : undefined;
  const file = join(directory, String(process.pid));
  writeFileSync(`${file}.part`, JSON.stringify(recording ?? null));
  renameSync(`${file}.part`, file);
});

async function recordProfile() {
  const session = new Session();
  session.connect();
  await session.post('Profiler.enable');
  await session.post('Profiler.setSamplingInterval', { interval: samplingIntervalMicros });
  await session.post('Profiler.start');
  return async () => {
    const { profile } = await session.post('Profiler.stop');
    session.disconnect();
    return profile;
  };
}

/** Allocation is the growth of the heap plus everything that was collected. */
function recordAllocation() {
  const profiler = new GCProfiler();
  profiler.start();
  const before = getHeapStatistics().used_heap_size;
  return () => {
    let bytes = getHeapStatistics().used_heap_size - before;
    for (const { beforeGC, afterGC } of profiler.stop().statistics) {
      bytes += beforeGC.heapStatistics.usedHeapSize - afterGC.heapStatistics.usedHeapSize;
    }
    return { allocatedBytes: bytes };
  };
}
