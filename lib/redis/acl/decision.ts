/** Pure functions that check a request against a user's ACL permissions. */
import { lowerAscii } from '../../base/ascii.ts';
import { globMatches } from '../../base/glob.ts';
import type { Rights } from './rights.ts';
import type { KeyPattern, Selector } from './selector.ts';

export interface KeyUse {
  readonly key: Buffer;
  readonly reads: boolean;
  readonly writes: boolean;
}

export interface ChannelUse {
  readonly channel: Buffer;
  /** True for a pattern subscription, which must match an allowed pattern literally. */
  readonly isPattern: boolean;
}

export interface DatabaseUse {
  readonly db: number | 'all';
  /** For ACL LOG: the index if the request names it, otherwise the command. */
  readonly label: string;
}

/** The command, databases, keys and channels that a request needs access to. */
export interface Wish {
  /** Full command name, or undefined if the command is exempt from command permissions. */
  readonly command: string | undefined;
  readonly firstArgument: Buffer | undefined;
  databases(): readonly DatabaseUse[];
  keys(): readonly KeyUse[];
  channels(): readonly ChannelUse[];
  /** True if the command can read keys that are not named in its arguments. */
  readsAnyKey(): boolean;
}

export type Denial =
  | { readonly reason: 'command' }
  | { readonly reason: 'any-key' }
  | { readonly reason: 'database'; readonly object: Buffer }
  | { readonly reason: 'key'; readonly object: Buffer }
  | { readonly reason: 'channel'; readonly object: Buffer };

type Found = Denial & { readonly rank: number; readonly at: number };

/**
 * Returns undefined if any selector allows the request. Otherwise returns the denial from the
 * selector that passed the most checks.
 */
export function denialOf({ selectors }: Rights, wish: Wish): Denial | undefined {
  let furthest: Found | undefined;
  for (const selector of selectors) {
    const found = lackOf(selector, wish);
    if (found === undefined) return undefined;
    const isFurther =
      furthest === undefined ||
      found.rank > furthest.rank ||
      (found.rank === furthest.rank && found.at > furthest.at);
    if (isFurther) furthest = found;
  }
  return furthest;
}

function lackOf(selector: Selector, wish: Wish): Found | undefined {
  if (!allowsCommand(selector, wish)) return { reason: 'command', rank: 0, at: 0 };
  return (
    deniedDatabase(selector, wish) ?? lackOfKey(selector, wish) ?? lackOfChannel(selector, wish)
  );
}

function deniedDatabase({ databases }: Selector, wish: Wish): Found | undefined {
  if (databases === 'all') return undefined;
  const denied = wish.databases().find(({ db }) => db === 'all' || !databases.includes(db));
  return denied && { reason: 'database', object: Buffer.from(denied.label), rank: 0, at: 1 };
}

function lackOfKey({ keys }: Selector, wish: Wish): Found | undefined {
  if (keys === 'all') return undefined;
  for (const [at, use] of wish.keys().entries()) {
    if (!allowsKey(keys, use)) return { reason: 'key', object: use.key, rank: 2, at };
  }
  const isFine = keys.some(({ glob, reads }) => reads && glob === '*') || !wish.readsAnyKey();
  return isFine ? undefined : { reason: 'any-key', rank: 1, at: 0 };
}

function lackOfChannel(selector: Selector, wish: Wish): Found | undefined {
  if (selector.channels === 'all') return undefined;
  for (const [at, use] of wish.channels().entries()) {
    if (!allowsChannel(selector, use)) {
      return { reason: 'channel', object: use.channel, rank: 3, at };
    }
  }
  return undefined;
}

function allowsCommand(selector: Selector, { command, firstArgument }: Wish): boolean {
  if (command === undefined || selector.commands.has(command)) return true;
  const allowed = selector.firstArguments.get(command);
  if (allowed === undefined || firstArgument === undefined) return false;
  return allowed.includes(lowerAscii(firstArgument.toString('latin1')));
}

function allowsKey(patterns: readonly KeyPattern[], { key, reads, writes }: KeyUse): boolean {
  return patterns.some(
    (pattern) =>
      (pattern.reads || !reads) && (pattern.writes || !writes) && fits(pattern.glob, key),
  );
}

export function allowsChannel(
  { channels }: Pick<Selector, 'channels'>,
  { channel, isPattern }: ChannelUse,
): boolean {
  if (channels === 'all') return true;
  return isPattern
    ? channels.includes(channel.toString('latin1'))
    : channels.some((glob) => fits(glob, channel));
}

function fits(glob: string, name: Buffer): boolean {
  return globMatches(Buffer.from(glob, 'latin1'), name);
}
