/** Types and helpers for the sequential models of Redis commands in `*-commands.ts`. */
import type { Reply } from './history.ts';
import type { Entry, KeyspaceView, TimeInterval } from './keyspace.ts';

/** An expected numeric reply that is known only within bounds, such as a TTL. */
export class ExpectedRange {
  readonly span: TimeInterval;

  constructor(span: TimeInterval) {
    this.span = span;
  }
}

export type ExpectedReply = Reply | ExpectedRange | readonly (Reply | ExpectedRange)[];

export interface CommandModel {
  readonly keys: (args: readonly string[]) => readonly string[];
  readonly run: (turn: KeyspaceView, args: readonly string[]) => ExpectedReply;
  /**
   * Splits a multi-key command that is atomic only per key into single-key commands. Inside a
   * transaction, the command is atomic and is not split.
   */
  readonly split?: (args: readonly string[]) => readonly (readonly string[])[];
}

export type CommandTable = Readonly<Record<string, CommandModel>>;

export const errors = {
  integer: '-ERR value is not an integer or out of range',
  float: '-ERR value is not a valid float',
  overflow: '-ERR increment or decrement would overflow',
  offset: '-ERR offset is out of range',
  noKey: '-ERR no such key',
  wrongType: '-WRONGTYPE Operation against a key holding the wrong kind of value',
} as const;

export const firstKey = ([key = '']: readonly string[]): readonly string[] => [key];
export const firstTwoKeys = (args: readonly string[]): readonly string[] => args.slice(0, 2);
export const everyKey = (args: readonly string[]): readonly string[] => args;

/** Models a single-key command. `run` receives the key's current entry. */
export function singleKeyCommand(
  run: (
    turn: KeyspaceView,
    key: string,
    entry: Entry | undefined,
    args: readonly string[],
  ) => ExpectedReply,
): CommandModel {
  return {
    keys: firstKey,
    run: (turn, [key = '', ...args]) => run(turn, key, turn.find(key), args),
  };
}

export interface StringEntry extends Entry {
  readonly value: string;
}

export function isStringOrMissing(entry: Entry | undefined): entry is StringEntry | undefined {
  return entry === undefined || typeof entry.value === 'string';
}

/** Models a string command, which returns WRONGTYPE for keys of other types. */
export function stringCommand(
  run: (
    turn: KeyspaceView,
    key: string,
    entry: StringEntry | undefined,
    args: readonly string[],
  ) => ExpectedReply,
): CommandModel {
  return singleKeyCommand((turn, key, entry, args) =>
    isStringOrMissing(entry) ? run(turn, key, entry, args) : errors.wrongType,
  );
}

const expiryOptions: Readonly<
  Record<string, (turn: KeyspaceView, amount: number) => TimeInterval>
> = {
  ex: (turn, amount) => turn.fromNow(amount * 1000),
  px: (turn, amount) => turn.fromNow(amount),
  exat: (turn, amount) => turn.fromWallClock(amount * 1000),
  pxat: (turn, amount) => turn.fromWallClock(amount),
};

/**
 * Returns the expiry time set by an option such as `PX 100`, or undefined if there is no such
 * option.
 */
export function parseExpiryOption(
  turn: KeyspaceView,
  options: readonly string[],
): TimeInterval | undefined {
  for (const [at, word] of options.entries()) {
    const toDeadline = expiryOptions[word.toLowerCase()];
    if (toDeadline !== undefined) return toDeadline(turn, Number(options[at + 1]));
  }
  return undefined;
}

export function hasOption(options: readonly string[], word: string): boolean {
  return options.some((option) => option.toLowerCase() === word);
}
