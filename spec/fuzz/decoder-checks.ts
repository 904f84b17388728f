/**
 * Checks the properties that every decoder must have for arbitrary input:
 *
 *   - It throws only its declared errors.
 *   - It allocates in proportion to the bytes received, never to a length that they declare.
 *   - Every value that it accepts survives an encode-decode round trip.
 *   - For a stream, chunk boundaries affect neither the result nor the bound on retained memory.
 */
import { isDeepStrictEqual } from 'node:util';
import { getHeapStatistics } from 'node:v8';
import { randomStream, type SeededRandom } from '../sim/seeded-random.ts';
import { applyByteChange, generateFuzzInput, splitIntoChunks } from './inputs.ts';
import type { FuzzTarget } from './target.ts';

export interface FuzzFailure {
  readonly seed: number;
  readonly reason: string;
  /** The failing input, after best-effort shrinking. */
  readonly input: Buffer;
}

/** Fixed memory allowance, in addition to the allowance per input byte. */
const fixedAllowanceBytes = 64 * 1024;
/** Buffer memory allowed per input byte. */
const bufferBytesPerByte = 2;
/**
 * Heap memory allowed per input byte. A buffer view takes about 100 bytes, and an empty inline
 * command allocates about 300.
 */
const heapBytesPerByte = 400;
/**
 * Measurements are repeated because V8 itself allocates occasionally, whereas a faulty decoder
 * exceeds the limit every time.
 */
const maxMeasurements = 5;
const maxShrinkTries = 2000;

/**
 * Checks the input generated from `seed`. Returns the failure with a shrunk input, or undefined if
 * it passes.
 */
export function checkDecoder(target: FuzzTarget, seed: number): FuzzFailure | undefined {
  const random = randomStream(seed, target.name);
  const input = generateFuzzInput(target, random);
  const reason = findViolation(target, input, seed);
  if (reason === undefined) return undefined;
  return {
    seed,
    reason,
    input: shrink(input, (candidate) => findViolation(target, candidate, seed) === reason),
  };
}

function findViolation(target: FuzzTarget, input: Buffer, seed: number): string | undefined {
  let value: unknown;
  try {
    value = target.read(input);
  } catch (error) {
    const isDeclared = target.errors.some((declared) => error instanceof declared);
    return isDeclared ? checkAllocation(target, input) : `throws ${error}`;
  }
  try {
    return (
      checkAllocation(target, input) ??
      checkRoundTrip(target, input, value) ??
      checkChunking(target, input, value, randomStream(seed, 'cuts'))
    );
  } catch (error) {
    return `accepts an input, then fails to re-encode or re-read it: ${error}`;
  }
}

function checkAllocation(target: FuzzTarget, input: Buffer): string | undefined {
  const maxHeap = heapBytesPerByte * input.length + fixedAllowanceBytes;
  const maxBuffers = bufferBytesPerByte * input.length + fixedAllowanceBytes;
  for (let left = maxMeasurements; left > 0; left -= 1) {
    const { heap, buffers } = allocatedBy(() => target.read(input));
    if (heap <= maxHeap && buffers <= maxBuffers) return undefined;
  }
  return 'allocates more memory than its input size allows';
}

/**
 * Measures the memory that `work` allocates. A garbage collection during the call makes this an
 * underestimate.
 */
function allocatedBy(work: () => unknown): { readonly heap: number; readonly buffers: number } {
  const before = getHeapStatistics();
  try {
    work();
  } catch {
    // The caller has already checked the error.
  }
  const after = getHeapStatistics();
  return {
    heap: after.used_heap_size - before.used_heap_size,
    buffers: after.external_memory - before.external_memory,
  };
}

function checkRoundTrip(
  { read, write, canonical }: FuzzTarget,
  input: Buffer,
  value: unknown,
): string | undefined {
  if (write === undefined) return undefined;
  const written = write(value);
  if (canonical === true && !written.equals(input)) return 'accepts a non-canonical encoding';
  return isDeepStrictEqual(read(written), value) ? undefined : 'changes a value in a round trip';
}

function checkChunking(
  { readChunks }: FuzzTarget,
  input: Buffer,
  value: unknown,
  random: SeededRandom,
): string | undefined {
  if (readChunks === undefined) return undefined;
  const found = readChunks(splitIntoChunks(input, random));
  if (!isDeepStrictEqual(found, value))
    return 'decodes differently when the stream is split into chunks';
  return Math.max(...found.items.map(retainedBytes)) >
    bufferBytesPerByte * input.length + fixedAllowanceBytes
    ? 'retains too much memory when the stream is split into chunks'
    : undefined;
}

/** Returns the total size of the backing buffers that `value` references. */
function retainedBytes(value: unknown): number {
  const retained = new Set<ArrayBufferLike>();
  const visit = (part: unknown): void => {
    if (part instanceof Uint8Array) retained.add(part.buffer);
    else if (typeof part === 'object' && part !== null) Object.values(part).forEach(visit);
  };
  visit(value);
  return [...retained].reduce((sum, { byteLength }) => sum + byteLength, 0);
}

/**
 * Shrinks the input by removing ranges, largest first, as long as it still fails in the same way.
 */
function shrink(input: Buffer, fails: (input: Buffer) => boolean): Buffer {
  let small = input;
  let tries = 0;
  for (let removed = small.length >> 1; removed >= 1; removed >>= 1) {
    for (let at = 0; at < small.length && tries < maxShrinkTries; tries += 1) {
      const candidate = applyByteChange(small, { at, removed, inserted: Buffer.alloc(0) });
      if (fails(candidate)) small = candidate;
      else at += removed;
    }
  }
  return small;
}
