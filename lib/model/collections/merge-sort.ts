/**
 * An incremental merge sort for large number arrays. It sorts short runs and then merges them
 * pairwise, yielding between steps. The order is numeric unless a comparator is given.
 */
type Compare = (a: number, b: number) => number;

/** Number of values merged or numerically sorted per step. */
const numericStepSize = 8192;
/**
 * Number of values sorted per step with a comparator, which is slower. A run of this length needs
 * about ten comparisons per value.
 */
const comparatorStepSize = 1024;

/**
 * Sorts by `compare`, or numerically if it is omitted. The result may be the input array itself.
 */
export function* mergeSortNumbers(
  numbers: Float64Array<ArrayBuffer>,
  compare?: Compare,
): Generator<void, Float64Array<ArrayBuffer>> {
  const initialRunLength = compare === undefined ? numericStepSize : comparatorStepSize;
  for (let from = 0; from < numbers.length; from += initialRunLength) {
    numbers.subarray(from, from + initialRunLength).sort(compare);
    yield;
  }
  let source = numbers;
  let target = new Float64Array(numbers.length > initialRunLength ? numbers.length : 0);
  for (let runLength = initialRunLength; runLength < numbers.length; runLength *= 2) {
    for (let from = 0; from < numbers.length; from += 2 * runLength) {
      yield* merge(source, target, from, runLength, compare);
    }
    [source, target] = [target, source];
  }
  return source;
}

/** Merges two adjacent sorted runs of length `runLength`, starting at `from`. */
function* merge(
  source: Float64Array,
  target: Float64Array,
  from: number,
  runLength: number,
  compare: Compare = (a, b) => a - b,
): Generator<void> {
  const middle = Math.min(from + runLength, source.length);
  const end = Math.min(middle + runLength, source.length);
  if (middle === end || compare(source[middle - 1] as number, source[middle] as number) <= 0) {
    target.set(source.subarray(from, end), from);
    yield;
    return;
  }
  let left = from;
  let right = middle;
  for (let stop = from; stop < end; ) {
    const start = stop;
    stop = Math.min(stop + numericStepSize, end);
    for (let at = start; at < stop; at += 1) {
      const isLeft =
        left < middle &&
        (right === end || compare(source[left] as number, source[right] as number) <= 0);
      target[at] = source[isLeft ? left++ : right++] as number;
    }
    yield;
  }
}
