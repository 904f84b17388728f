/**
 * The server side of `Probe`, preloaded so that it works with any build. SIGUSR2 alternately starts
 * and stops a recording. Each signal is answered with a JSON file named after the process ID.
 */
import { renameSync, writeFileSync } from 'node:fs';
import { Session } from 'node:inspector/promises';
import { Socket } from 'node:net';
import { join } from 'node:path';
import { GCProfiler, getHeapStatistics } from 'node:v8';

const { BENCH_PROBE_KIND: kind, BENCH_PROBE_DIR: directory } = process.env;
const clientPort = Number(process.argv[process.argv.indexOf('--port') + 1]);
const samplingIntervalMicros = 500;
const frameLengthBytes = 4;

/** Each recorder returns a function that stops it and returns the recording. */
const recorders = { profile: recordProfile, counters: recordCounters };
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

function recordCounters() {
  const stopAllocation = recordAllocation();
  const stopFrames = recordFrames();
  return () => ({ allocatedBytes: stopAllocation(), framesCount: stopFrames() });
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
    return bytes;
  };
}

/** While recording, maps each peer socket to the unwritten bytes of its current frame. */
let remainders;
let framesCount = 0;

/**
 * Counts frames by their length prefixes (lib/cluster/transport/peer-frames.ts). Returns no count
 * if a stream does not end on a frame boundary, as after a reconnection or a format change.
 */
function recordFrames() {
  remainders = new Map();
  framesCount = 0;
  return () => {
    const isAligned = [...remainders.values()].every((bytes) => bytes === 0);
    remainders = undefined;
    return isAligned ? framesCount : undefined;
  };
}

// Installed once, because changing the prototype for each recording would deoptimize the server.
if (kind === 'counters') {
  const { write } = Socket.prototype;
  Socket.prototype.write = function (chunk, encoding, callback) {
    if (remainders !== undefined && (this.localPort ?? clientPort) !== clientPort) {
      let at = remainders.get(this) ?? 0;
      while (at >= 0 && at + frameLengthBytes <= chunk.length) {
        at += frameLengthBytes + chunk.readUInt32BE(at);
        framesCount += 1;
      }
      remainders.set(this, at - chunk.length);
    }
    return write.call(this, chunk, encoding, callback);
  };
}
