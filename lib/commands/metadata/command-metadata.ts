/**
 * Describes commands without reference to how they are executed. Sessions and diagnostics depend on
 * these types; `command.ts` adds the handlers.
 */
import type { LookUp } from '../../storage/replica/look-up.ts';
import { isWord } from '../protocol/arguments.ts';

/** Redis' names, as COMMAND INFO prints them. */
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

/** Positions in the argument list, the name being 0; last may count from the end (-1). */
export interface KeyPositions {
  readonly first: number;
  readonly last: number;
  readonly step: number;
}

/** `from`: the first argument that may be the word (lower case). */
export interface KeyWord {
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
 * How a command reaches its keys.
 *   read       asks a quorum
 *   overwrite  a plain write: its first owner stores it at once, whatever is there
 *   change     reads, then writes, at the first owner, which keeps the order of those that come
 *   unit       a unit of work: waits for those before it, and shares the next turn with others
 *   edit       as a change or as a unit, behind the other edits of its key (edit-lines.ts)
 *   context    DYN.PUT, DYN.DEL
 *   local      asks this node alone
 */
export type AccessPath = 'read' | 'overwrite' | 'change' | 'unit' | 'edit' | 'context' | 'local';

/**
 * Whether a request may start while earlier ones of its connection are unanswered; any other starts
 * when all of them are answered, and nothing starts until it is answered itself. `when decided`: it
 * may start, but what comes behind it only once its answer is certain but for the commit. `in
 * line`: it may start behind others of its kind, and nothing else behind it.
 */
export type Overlap = boolean | 'when decided' | 'in line';

/**
 * Beyond so many arguments a request is large: it runs in slices of so many keys, with room for
 * others in between, so it does not overlap, and its bytes are copied when it is admitted.
 */
export const largeRequestArguments = 1024;

/** The declarative part of a row of the command table. */
export interface CommandSpec {
  /** Lower case; a subcommand is named without its parent. */
  readonly name: string;
  /** Number of arguments with the name (and the parent's); negative: at least so many. */
  readonly arity: number;
  readonly flags: readonly CommandFlag[];
  readonly keys?: KeyPositions;
  /** Shard channels: clients that spread requests over nodes treat them as keys. */
  readonly channels?: KeyPositions;
  /** Where the number of (further) keys stands, which follow it: `EVAL script numkeys key ...`. */
  readonly keyCountAt?: number;
  /** The keys are the first half of what follows this word: `XREAD STREAMS key key id id`. */
  readonly keysBehind?: KeyWord;
  /** One more key follows each of these words, where it is there: `GEORADIUS ... STORE key`. */
  readonly targetsBehind?: readonly KeyWord[];
  /** It names no keys, and does nothing inside a unit of work before that is committed. */
  readonly takesEffectOnCommit?: true;
  /** It uses only the elements that it names; `byName` sets this with the handler. */
  readonly looksUp?: LookUp;
  /** It is no write, but Redis hands it to replicas: CLIENT PAUSE WRITE holds it. */
  readonly mayReplicate?: true;
  readonly group: CommandGroup;
  /** Redis version that introduced it; for our own the Redynamo version. */
  readonly since: string;
  /** One sentence without a stop. */
  readonly summary: string;
  /** Grammar of the arguments, for COMMAND DOCS and HELP: `key value [NX | XX]`. */
  readonly syntax: string;
  /**
   * True: may start while earlier commands of its connection are unanswered, because the replica
   * keeps the order per key (over a ring: as far as `path` allows). `when decided`: on a node that
   * is alone in its ring, and others may start behind it once it has decided. All others start
   * alone and let nothing overtake them.
   */
  readonly overlaps?: Overlap;
  /**
   * How it reaches its keys over a ring; left out: `read` for what is readonly, `change` for the
   * rest.
   */
  readonly path?: AccessPath | ((args: readonly Buffer[]) => AccessPath);
  /** Its first argument is a script, which clients may name by its SHA1 from then on. */
  readonly takesSource?: true;
  /** Speaks of connections and not of keys, and may be asked by other members. */
  readonly ofMembers?: true;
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

// Where the keys of a request lie, for the rows of the command table.

/** `GET key` */
export const firstArgument: KeyPositions = { first: 1, last: 1, step: 1 };
/** `RENAME key newkey` */
export const firstTwoArguments: KeyPositions = { first: 1, last: 2, step: 1 };
/** `DEL key [key ...]` */
export const everyArgument: KeyPositions = { first: 1, last: -1, step: 1 };
/** `BLPOP key [key ...] timeout` */
export const allButLast: KeyPositions = { first: 1, last: -2, step: 1 };
/** `MSET key value [key value ...]` */
export const everySecondArgument: KeyPositions = { first: 1, last: -1, step: 2 };
/** `OBJECT ENCODING key` */
export const secondArgument: KeyPositions = { first: 2, last: 2, step: 1 };

/** The keys behind their number; none if that is not one: the command itself says so. */
export function countedKeys(args: readonly Buffer[], countAt: number): readonly Buffer[] {
  const count = Number(args[countAt]?.toString('latin1'));
  return Number.isInteger(count) && count > 0 ? args.slice(countAt + 1, countAt + 1 + count) : [];
}

/** None if the grammar is wrong: the command itself says so. */
export function keysBehindWord(
  args: readonly Buffer[],
  { word, from }: KeyWord,
): readonly Buffer[] {
  const at = args.findIndex((argument, index) => index >= from && isWord(argument, word));
  const count = at < 0 ? 0 : Math.floor((args.length - at - 1) / 2);
  return args.slice(at + 1, at + 1 + count);
}

/** The key behind each of these words that is there, and behind the last where one is repeated. */
export function targetKeys(
  args: readonly Buffer[],
  targetsBehind: readonly KeyWord[],
): readonly Buffer[] {
  return targetsBehind.flatMap(({ word, from }) => {
    const at = args.findLastIndex((_, index) => index > from && isWord(args[index - 1], word));
    return at < 0 ? [] : args.slice(at, at + 1);
  });
}
