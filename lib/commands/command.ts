/**
 * The shape of a row of the command table. Everything that Redis says of a command (arity, flags,
 * where its keys are) is data here; COMMAND, the checks of the dispatcher, and docs/commands.md are
 * read from it. A handler parses its arguments, asks the coordinator, and returns a reply; it never
 * sees a socket.
 */

import type { Later } from '../base/later.ts';
import type { Reply } from '../redis/resp/reply.ts';
import type { Coordinator } from '../replication/coordinator/common/coordinator.ts';
import type { Unit } from '../replication/transactions/unit.ts';
import type { LookUp } from '../storage/replica/look-up.ts';
import type { CommandIndex } from './command-index.ts';
import type { Diagnostics } from './diagnostics.ts';
import type { Overlap } from './dispatch.ts';
import type { FunctionCache } from './function-cache.ts';
import type { AccessPath } from './in-flight.ts';
import type { Notifier } from './notifier.ts';
import type { Pause } from './pause.ts';
import type { Ports } from './ports.ts';
import type { ScriptCache } from './script-cache.ts';
import type { Session } from './session.ts';
import type { Statistics } from './statistics.ts';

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

/**
 * One command in the hands of its handler, and all that it may ask. Immutable, so it may be kept.
 */
export interface Call {
  readonly session: Session;
  /** Inside EXEC the one that holds the keys. */
  readonly coordinator: Coordinator;
  readonly ports: Ports;
  readonly statistics: Statistics;
  /** As clients name them, and their scripts. */
  readonly commands: CommandIndex;
  /** By their own names, whatever `rename-command` says: requests of nodes have no others. */
  readonly ownNames: CommandIndex;
  readonly pause: Pause;
  readonly scripts: ScriptCache;
  readonly functions: FunctionCache;
  readonly notifier: Notifier;
  readonly diagnostics: Diagnostics;
  /** Runs inside EXEC or a script: must not wait for other clients. */
  readonly batched: boolean;
  /** The unit of work around it, whose `coordinator` answers in the turn. */
  readonly unit: Unit | undefined;
  /**
   * Its keys are coordinated here, whichever node is their first owner by now: an EXEC around it
   * holds them, or a peer has sent it for that. What was sent once is not sent on.
   */
  readonly settledHere: boolean;
}

/** Wall clock, ms; the same throughout a unit of work. */
export function wallMsOf({ unit, ports }: Pick<Call, 'unit' | 'ports'>): number {
  return unit?.nowMs ?? ports.system.clock.wallMs();
}

/**
 * What comes of chance or of the clock. A script may name keys by it, and if it has to run again to
 * have those, it must get the same. See `Unit.keep`.
 */
export function drawn<T>(
  { session, unit }: Pick<Call, 'session' | 'unit'>,
  kind: string,
  draw: () => T,
  holds?: (kept: T) => boolean,
): T {
  return session.source === 'lua' && unit !== undefined ? unit.keep(kind, draw, holds) : draw();
}

/** `args[0]` is the name as the client wrote it. Arguments are borrowed: own() what is kept. */
export type Handler = (call: Call, args: readonly Buffer[]) => Later<Reply>;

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

export interface Command {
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
  readonly subcommands?: readonly Command[];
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
  /** A parent that only has subcommands has none. */
  readonly handler?: Handler;
}
