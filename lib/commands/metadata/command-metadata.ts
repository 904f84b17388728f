/**
 * Describes commands without reference to how they are executed. Sessions and diagnostics depend on
 * these types; `command.ts` adds the handlers.
 */

import type { PointLookupMode } from '../../storage/replica/point-lookup.ts';
import { isKeyword } from '../protocol/arguments.ts';

/** Redis command flags, as reported by COMMAND INFO. */
type CommandFlag =
  | 'write'
  | 'readonly'
  | 'denyoom'
  | 'admin'
  | 'noscript'
  | 'loading'
  | 'stale'
  | 'fast'
  | 'no_auth'
  | 'asking'
  | 'no_async_loading'
  | 'no_multi'
  | 'allow_busy'
  | 'movablekeys'
  | 'skip_slowlog'
  | 'blocking'
  | 'pubsub'
  | 'skip_monitor'
  | 'no_mandatory_keys';

/** Argument indexes of a command's keys. The command name is 0, and -1 is the last argument. */
export interface KeyPositions {
  readonly first: number;
  readonly last: number;
  readonly step: number;
}

/** A lowercase keyword that introduces keys. The search for it starts at argument `from`. */
export interface KeywordSpec {
  readonly word: string;
  readonly from: number;
}

export type CommandGroup =
  | 'string'
  | 'bitmap'
  | 'hyperloglog'
  | 'hash'
  | 'set'
  | 'sorted-set'
  | 'geo'
  | 'list'
  | 'stream'
  | 'generic'
  | 'connection'
  | 'server'
  | 'transactions'
  | 'scripting'
  | 'cluster'
  | 'pubsub'
  | 'dynamo';

/**
 * How a command accesses its keys.
 *   read       a quorum read
 *   overwrite  a blind write, which the coordinator stores without reading first
 *   change     a read-modify-write, which the coordinator runs in arrival order
 *   transaction a command that is forwarded whole, queued behind earlier ones and batched with other waiters
 *   context    DYN.PUT, DYN.DEL
 *   local      served by this node only
 */
export type AccessPath = 'read' | 'overwrite' | 'change' | 'transaction' | 'context' | 'local';

/**
 * Whether a pipelined request may start while earlier requests of its connection are in flight.
 *
 * - `true`: it may.
 * - `false`: it waits for all earlier replies, and later requests wait for its reply.
 * - `after-execution`: it may start, but later requests wait until it has executed and only its commit
 *   is pending.
 * - `queued`: it may queue behind requests of the same kind. Requests of other kinds wait.
 */
export type PipelineOverlap = boolean | 'after-execution' | 'queued';

/**
 * A request with more arguments than this runs in slices of this many keys and yields to other
 * clients between slices. It therefore cannot overlap other requests of its connection, and its
 * arguments are copied on admission.
 */
export const largeRequestArguments = 1024;

/** The declarative part of a row of the command table. */
export interface CommandSpec {
  /** Lowercase name. A subcommand's name does not include its parent. */
  readonly name: string;
  /** Argument count, including the command and subcommand names. A value of -n means at least n. */
  readonly arity: number;
  readonly flags: readonly CommandFlag[];
  readonly keys?: KeyPositions;
  /** Positions of shard channels, which cluster clients route like keys. */
  readonly channels?: KeyPositions;
  /**
   * Index of the `numkeys` argument that precedes a list of keys: `EVAL script numkeys key ...`.
   */
  readonly keyCountAt?: number;
  /** The number of arguments for each counted key, if values lie between them. */
  readonly countedKeyStep?: number;
  /**
   * The keys are the first half of the arguments after this keyword: `XREAD STREAMS key key id id`.
   */
  readonly keysAfter?: KeywordSpec;
  /** Optional keywords that are each followed by a destination key: `GEORADIUS ... STORE key`. */
  readonly targetsAfter?: readonly KeywordSpec[];
  /** The command has no keys, and inside a transaction its effect is deferred until the commit. */
  readonly takesEffectOnCommit?: true;
  /**
   * The command accesses only the elements named in its arguments. `pointAccess` sets this together with
   * the handler.
   */
  readonly looksUp?: PointLookupMode;
  /**
   * Set if the command's effect is right whatever data the node lacks, so that it may run without a
   * read quorum. A function returns undefined for the forms that may not.
   */
  readonly sloppy?: SloppyEffect | ((args: readonly Buffer[]) => SloppyEffect | undefined);
  /**
   * The command is not a write, but Redis propagates it to replicas, so CLIENT PAUSE WRITE blocks
   * it.
   */
  readonly mayReplicate?: true;
  readonly group: CommandGroup;
  /** The Redis version that introduced the command, or the Redynamo version for an extension. */
  readonly since: string;
  /** One sentence without a trailing period. */
  readonly summary: string;
  /** Grammar of the arguments, for COMMAND DOCS and HELP: `key value [NX | XX]`. */
  readonly syntax: string;
  /**
   * If true, the command may start while earlier commands of its connection are in flight, because
   * the replica preserves per-key order (in a ring, as far as `path` allows). `after-execution`
   * permits this on a single-node ring, and lets later commands start once this one has executed.
   * By default a command runs exclusively on its connection.
   */
  readonly overlaps?: PipelineOverlap;
  /**
   * How the command accesses its keys in a ring. Defaults to `read` for read-only commands and to
   * `change` otherwise.
   */
  readonly path?: AccessPath | ((args: readonly Buffer[]) => AccessPath);
  /** The first argument is the source of a script, which clients may later invoke by its SHA1. */
  readonly takesScriptSource?: true;
  /**
   * The command operates on connections rather than keys, and peers may forward it to this node.
   */
  readonly allowedFromPeers?: true;
}

/** The properties of a resolved command or subcommand. `CommandEntry` implements and documents them. */
export interface CommandMetadata {
  readonly row: CommandSpec;
  readonly fullName: string;
  readonly writes: boolean;
  readonly addsData: boolean;
  readonly isScript: boolean;
  readonly mayWrite: boolean;
  readonly mayReplicate: boolean;
  keysOf(args: readonly Buffer[]): readonly Buffer[];
}

// Common key positions for the command table.

/** `GET key` */
export const firstArgumentKey: KeyPositions = { first: 1, last: 1, step: 1 };
/** `RENAME key newkey` */
export const firstTwoArgumentKeys: KeyPositions = { first: 1, last: 2, step: 1 };
/** `DEL key [key ...]` */
export const allArgumentKeys: KeyPositions = { first: 1, last: -1, step: 1 };
/** `BLPOP key [key ...] timeout` */
export const allButLastArgumentKeys: KeyPositions = { first: 1, last: -2, step: 1 };
/** `MSET key value [key value ...]` */
export const alternateArgumentKeys: KeyPositions = { first: 1, last: -1, step: 2 };
/** `OBJECT ENCODING key` */
export const secondArgumentKey: KeyPositions = { first: 2, last: 2, step: 1 };

/**
 * Returns the keys that follow `numkeys`, or none if the count is invalid. The handler reports the
 * error.
 */
export function keysAfterNumkeys(
  args: readonly Buffer[],
  countAt: number,
  step = 1,
): readonly Buffer[] {
  const count = Number(args[countAt]?.toString('latin1'));
  if (!Number.isInteger(count) || count <= 0) return [];
  const counted = args.slice(countAt + 1, countAt + 1 + count * step);
  return step === 1 ? counted : counted.filter((_, at) => at % step === 0);
}

/**
 * Returns the first half of the arguments after the keyword, or none if it is missing. The handler
 * reports syntax errors.
 */
export function keysAfterKeyword(
  args: readonly Buffer[],
  { word, from }: KeywordSpec,
): readonly Buffer[] {
  const at = args.findIndex((argument, index) => index >= from && isKeyword(argument, word));
  const count = at < 0 ? 0 : Math.floor((args.length - at - 1) / 2);
  return args.slice(at + 1, at + 1 + count);
}

/**
 * Returns the key that follows each keyword present. If a keyword is repeated, the last one wins.
 */
export function targetKeys(
  args: readonly Buffer[],
  targetsAfter: readonly KeywordSpec[],
): readonly Buffer[] {
  return targetsAfter.flatMap(({ word, from }) => {
    const at = args.findLastIndex((_, index) => index > from && isKeyword(args[index - 1], word));
    return at < 0 ? [] : args.slice(at, at + 1);
  });
}

/**
 * How a command without a read quorum changes its key (rule: sloppy writes).
 *
 *   adds        it needs none of the existing data
 *   increments  likewise, but its reply may repeat, so it requires `sloppy-increments`
 *   removes     it removes what it sees, so it needs an owner's copy
 */
export type SloppyEffect = 'adds' | 'increments' | 'removes';
