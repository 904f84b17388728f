/**
 * What a script and its host say to each other. The shapes of the replies are those of
 * `redis/resp/reply.ts`, so a command's reply goes into a script, and a script's result out to the
 * client, as they are.
 *
 *   const script = compileScript(source);             // throws a RedisError with Redis' text
 *   const reply = script.run({ keys, argv, seed, call, checkpoint });
 *
 * A run is one synchronous step. It has no clock and no randomness of its own: with the same keys,
 * arguments, seed and replies it does the same again, byte by byte. So a host that lacks something
 * throws out of `call`, fetches it, and runs the script once more from the start.
 */

/** What `call` answers: any `Reply`. */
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

/** What a script answers. Booleans come only from scripts that called `redis.setresp(3)`. */
export type ScriptReply =
  | number
  | bigint
  | Buffer
  | boolean
  | null
  | { readonly kind: 'simple' | 'verbatim'; readonly text: string }
  /** `isCounted`: a command has answered it. */
  | { readonly kind: 'error'; readonly text: string; readonly isCounted?: boolean }
  | { readonly kind: 'double'; readonly value: number }
  | { readonly kind: 'map'; readonly entries: readonly (readonly [ScriptReply, ScriptReply])[] }
  | { readonly kind: 'set'; readonly items: readonly ScriptReply[] }
  | readonly ScriptReply[];

/**
 * One run. Whatever these functions throw ends the script there and then and comes out of `run`
 * unchanged: no `pcall` of the script sees it.
 */
export interface ScriptRun {
  readonly keys: readonly Buffer[];
  readonly argv: readonly Buffer[];
  /**
   * For `math.random`: an integer from 0 to 2^48 - 1, the same whenever the run is repeated. It is
   * read once at most.
   */
  readonly seed: number;
  /**
   * One command, of one argument at least. What fails for the script to see (and to catch) is a
   * reply of the kind 'error'; its text is shown as it is. The arguments are the host's to keep,
   * but not to change.
   */
  call(args: Buffer[]): CommandReply;
  /**
   * Asked again and again while the script runs, at the latest after some milliseconds or 64 MB of
   * new memory: may it go on? The place to look at the clock and the heap, and to throw. A short
   * script ends before it is asked.
   */
  checkpoint(): void;
  /** The script has run out of stack or memory, and has not caught this error. */
  exhausted?(text: string): void;
  /** `redis.log`, with levels from 0 (debug) to 3 (warning). */
  log?(level: number, message: string): void;
  /** `redis.acl_check_cmd`; undefined: there is no such command. Without it all are allowed. */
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

/** A script for EVAL. */
export interface Script {
  /** The SHA1 of the whole source, in lower case. */
  readonly sha1: string;
  /** From its first line, `#!lua flags=...`; undefined: it has no such line. */
  readonly flags: ReadonlySet<ScriptFlag> | undefined;
  /** An error of the script is a reply of the kind 'error'. */
  run(run: ScriptRun): ScriptReply;
}

export interface LibraryFunction {
  readonly name: string;
  readonly description: string | undefined;
  readonly flags: ReadonlySet<ScriptFlag>;
}

/**
 * A library for FUNCTION LOAD. Its functions keep nothing from one call to the next: every run
 * begins with the library as it was loaded.
 */
export interface FunctionLibrary {
  readonly name: string;
  /** By their names in lower case: FCALL takes any. */
  readonly functions: ReadonlyMap<string, LibraryFunction>;
  /** `name`: in lower case. */
  run(name: string, run: ScriptRun): ScriptReply;
}
