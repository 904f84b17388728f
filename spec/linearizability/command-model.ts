/** Types and helpers for the sequential models of Redis commands in `*-commands.ts`. */
import type { Reply } from './history.ts';
import type { Entry, Span, Turn } from './keyspace.ts';

/** An expected numeric reply that is known only within bounds, such as a TTL. */
export class Between {
  readonly span: Span;

  constructor(span: Span) {
    this.span = span;
  }
}

export type Expected = Reply | Between | readonly (Reply | Between)[];

export interface CommandModel {
  readonly keys: (args: readonly string[]) => readonly string[];
  readonly run: (turn: Turn, args: readonly string[]) => Expected;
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
export function onKey(
  run: (turn: Turn, key: string, entry: Entry | undefined, args: readonly string[]) => Expected,
): CommandModel {
  return {
    keys: firstKey,
    run: (turn, [key = '', ...args]) => run(turn, key, turn.find(key), args),
  };
}

export interface TextEntry extends Entry {
  readonly value: string;
}

export function isText(entry: Entry | undefined): entry is TextEntry | undefined {
  return entry === undefined || typeof entry.value === 'string';
}

/** Models a string command, which returns WRONGTYPE for keys of other types. */
export function onText(
  run: (turn: Turn, key: string, entry: TextEntry | undefined, args: readonly string[]) => Expected,
): CommandModel {
  return onKey((turn, key, entry, args) =>
    isText(entry) ? run(turn, key, entry, args) : errors.wrongType,
  );
}

const waysToExpire: Readonly<Record<string, (turn: Turn, amount: number) => Span>> = {
  ex: (turn, amount) => turn.in(amount * 1000),
  px: (turn, amount) => turn.in(amount),
  exat: (turn, amount) => turn.at(amount * 1000),
  pxat: (turn, amount) => turn.at(amount),
};

/**
 * Returns the expiry time set by an option such as `PX 100`, or undefined if there is no such
 * option.
 */
export function deadlineIn(turn: Turn, options: readonly string[]): Span | undefined {
  for (const [at, word] of options.entries()) {
    const way = waysToExpire[word.toLowerCase()];
    if (way !== undefined) return way(turn, Number(options[at + 1]));
  }
  return undefined;
}

export function has(options: readonly string[], word: string): boolean {
  return options.some((option) => option.toLowerCase() === word);
}
