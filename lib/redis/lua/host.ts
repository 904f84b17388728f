/**
 * The interface between the Lua engine and its host. Replies have the same shapes as in
 * `redis/resp/reply.ts`, so command replies and script results need no conversion by the host.
 *
 *   const script = compileScript(source);             // throws a RedisError with Redis' text
 *   const reply = script.run({ keys, argv, seed, call, checkLimits });
 *
 * A run is synchronous and deterministic. It has no clock or randomness of its own, so the same
 * keys, arguments, seed and replies produce exactly the same behaviour. A host that is missing data
 * can therefore throw from `call`, fetch the data, and rerun the script from the start.
 */

import type { RedisVersion } from '../version.ts';

/** The result of `call`, which can be any `Reply`. */
export type CommandReply =
  | number
  | bigint
  | Buffer
  | string
  | boolean
  | null
  | { readonly kind: 'bulk' | 'simple' | 'error' | 'verbatim'; readonly text: string }
  | { readonly kind: 'double' | 'decimal'; readonly value: number }
  | {
      readonly kind: 'map' | 'pairs' | 'grouped';
      readonly entries: readonly (readonly [CommandReply, CommandReply])[];
    }
  | { readonly kind: 'set'; readonly items: readonly CommandReply[] }
  | { readonly kind: 'prepared'; readonly reply: CommandReply }
  | { readonly kind: 'null-array' | 'none' }
  | readonly CommandReply[];

/** The result of a script. Booleans occur only after `redis.setresp(3)`. */
export type ScriptReply =
  | number
  | bigint
  | Buffer
  | boolean
  | null
  | { readonly kind: 'simple' | 'verbatim'; readonly text: string }
  /**
   * `isCounted` means that the error came from a command and is already in the error statistics.
   */
  | { readonly kind: 'error'; readonly text: string; readonly isCounted?: boolean }
  | { readonly kind: 'double'; readonly value: number }
  | { readonly kind: 'map'; readonly entries: readonly (readonly [ScriptReply, ScriptReply])[] }
  | { readonly kind: 'set'; readonly items: readonly ScriptReply[] }
  | readonly ScriptReply[];

/**
 * The inputs and host callbacks for one script execution. An exception from a callback aborts the
 * script and propagates from `run` unchanged; the script cannot catch it with `pcall`.
 */
export interface ScriptRun {
  readonly keys: readonly Buffer[];
  readonly argv: readonly Buffer[];
  /**
   * Seed for `math.random`, from 0 to 2^48 - 1. It must be the same when the run is retried, and is
   * read at most once.
   */
  readonly seed: number;
  /** Defaults to Redis 7.0. */
  readonly version?: RedisVersion;
  /**
   * Executes a command; `args` is never empty. Errors that the script should be able to catch must
   * be returned as 'error' replies, whose text is passed on verbatim. The host may retain the
   * arguments but must not modify them.
   */
  call(args: Buffer[]): CommandReply;
  /**
   * Called periodically, at least every few milliseconds or 64 MB of allocation. The host should
   * check its time and memory limits here and throw to abort. Short scripts finish before the first
   * call.
   */
  checkLimits(): void;
  /** Called when the script fails with an uncaught stack overflow or out-of-memory error. */
  onResourceExhausted?(text: string): void;
  /** Implements `redis.log`, with levels from 0 (debug) to 3 (warning). */
  log?(level: number, message: string): void;
  /**
   * Implements `redis.acl_check_cmd` and returns undefined for an unknown command. If omitted, all
   * commands are allowed.
   */
  mayCall?(args: Buffer[]): boolean | undefined;
}

export const scriptFlags = [
  'no-writes',
  'allow-oom',
  'allow-stale',
  'no-cluster',
  'allow-cross-slot-keys',
] as const;
export type ScriptFlag = (typeof scriptFlags)[number];

/** A compiled EVAL script. */
export interface Script {
  readonly kind: 'script';
  /** SHA-1 of the complete source, in lower-case hex. */
  readonly sha1: string;
  /** Flags from the `#!lua flags=...` line, or undefined if there is no shebang. */
  readonly flags: ReadonlySet<ScriptFlag> | undefined;
  /** Runs the script. Script errors are returned as 'error' replies. */
  run(run: ScriptRun): ScriptReply;
  startResumable(): ResumableRun;
}

/** A run that can be suspended, except within `pcall`, a coroutine or a library function. It is slower. */
export interface ResumableRun {
  /** True if another script has run during a suspension, which resets the `cjson` settings. */
  readonly isDisturbed: boolean;
  /**
   * Runs until the script ends, or returns undefined once `shouldSuspend` has returned true. Every call
   * must pass the same keys and arguments. After an exception, the run cannot be resumed.
   */
  resume(run: ScriptRun, shouldSuspend: () => boolean): ScriptReply | undefined;
}

export interface LibraryFunction {
  readonly name: string;
  readonly description: string | undefined;
  readonly flags: ReadonlySet<ScriptFlag>;
}

/**
 * A library created by FUNCTION LOAD. No state persists between calls: every run starts from the
 * freshly loaded library.
 */
export interface FunctionLibrary {
  readonly name: string;
  /** Keyed by lower-case name, because FCALL is case-insensitive. */
  readonly functions: ReadonlyMap<string, LibraryFunction>;
  /** Runs a function. `name` must be in lower case. */
  run(name: string, run: ScriptRun): ScriptReply;
  startResumable(name: string): ResumableRun;
}
