/**
 * Decides whether a script provably accesses only the keys that its request declares. Such a script
 * can be ordered by key within a pipeline, like any other command.
 */
import { mapKey } from '../../base/bytes.ts';
import {
  type CommandCall,
  findCommandCalls,
  type StaticValue,
} from '../../redis/lua/command-calls.ts';
import type { CommandContext, CommandEntry, CommandIndex } from '../core/command.ts';
import type { KeyPositions } from '../metadata/command-metadata.ts';
import type { ScriptCache } from '../script-cache/script-cache.ts';

/** Longer scripts do not qualify, because parsing them would stall a node that only forwards them. */
const maxSourceBytes = 64 * 1024;
/** A longer literal is not treated as a command name or a key count. */
const maxWordBytes = 128;
const sha1Length = 40;

/** These commands can access other databases or keys that they derive from patterns. */
const unconfinedCommands: ReadonlySet<string> = new Set(['copy', 'move', 'sort', 'sort_ro']);

interface Verdict {
  /** The result depends on `rename-command`. */
  readonly commands: CommandIndex;
  readonly isConfined: boolean;
}

/** Keyed by the script cache's copy of the source, so a verdict is evicted with its script. */
const verdicts = new WeakMap<Buffer, Verdict>();

/**
 * True if the request runs a script that accesses only its declared keys and has no other effect
 * whose order matters. The result can change when the script enters or leaves the cache.
 *
 * An uncached script does not qualify: its EVAL caches it, and a later EVALSHA depends on that. FCALL
 * never qualifies, because the function can be replaced before the request runs.
 */
export function usesOnlyDeclaredKeys(
  { scripts, commands }: Pick<CommandContext, 'scripts' | 'functions' | 'commands'>,
  entry: CommandEntry,
  args: readonly Buffer[],
): boolean {
  const source = findSource(scripts, entry, args[1]);
  if (source === undefined || source.length > maxSourceBytes) return false;
  const known = verdicts.get(source);
  if (known?.commands === commands) return known.isConfined;
  const isConfined =
    findCommandCalls(source)?.every((call) => isConfinedCall(commands, call)) === true;
  verdicts.set(source, { commands, isConfined });
  return isConfined;
}

function findSource(
  scripts: ScriptCache,
  { row, fullName }: CommandEntry,
  script: Buffer | undefined,
): Buffer | undefined {
  if (script === undefined || script.length > maxSourceBytes) return undefined;
  if (row.takesScriptSource) return scripts.peekBySource(script);
  const takesSha1 = fullName === 'evalsha' || fullName === 'evalsha_ro';
  return takesSha1 && script.length === sha1Length
    ? scripts.peek(mapKey(script).toLowerCase())
    : undefined;
}

function isConfinedCall(commands: CommandIndex, call: CommandCall): boolean {
  const entry = commands.find(
    call.args.slice(0, 2).map((value) => Buffer.from(wordOf(value), 'latin1')),
  );
  if (entry === undefined || entry.notInScripts || unconfinedCommands.has(entry.fullName))
    return false;
  const { group, keys, keyCountAt, keysAfter, targetsAfter } = entry.row;
  if (group === 'dynamo' || keysAfter !== undefined || targetsAfter !== undefined) return false;
  if (keys !== undefined && !hasDeclaredKeysAt(call, keys)) return false;
  if (keyCountAt === undefined) return keys !== undefined || entry.fullName === 'time';
  const count = wordOf(call.args[keyCountAt]);
  const { countedKeyStep: step = 1 } = entry.row;
  const counted = { first: keyCountAt + 1, last: keyCountAt + Number(count) * step, step };
  return /^\d+$/.test(count) && hasDeclaredKeysAt(call, counted);
}

/** Returns the text of a short literal, or '' for any other value. */
function wordOf(value: StaticValue | undefined): string {
  return typeof value === 'object' && value.literal.length <= maxWordBytes ? value.literal : '';
}

function hasDeclaredKeysAt(
  { args, rest }: CommandCall,
  { first, last, step }: KeyPositions,
): boolean {
  const maxCount = rest === undefined ? args.length : Number.POSITIVE_INFINITY;
  const end = last < 0 ? maxCount + last : last;
  for (let at = first; at <= end; at += step) {
    if (at >= args.length) return rest !== 'unknown';
    if (args[at] !== 'key') return false;
  }
  return true;
}
