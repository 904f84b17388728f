/**
 * Checks an internal invariant. Use it for bugs, not for bad input, and with one condition per
 * call.
 */
export function assert(condition: boolean, message: string): asserts condition {
  if (!condition) throw new AssertionFailure(message);
}

/** Indicates a bug. It is never turned into an error reply: the node stops instead. */
export class AssertionFailure extends Error {
  constructor(message: string) {
    super(`assertion failed: ${message}`);
    this.name = 'AssertionFailure';
  }
}
