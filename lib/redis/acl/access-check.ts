/** Pure functions that check a request against a user's ACL permissions. */
import { lowerAscii } from '../../base/ascii.ts';
import { globMatches } from '../../base/glob.ts';
import type { UserPermissions } from './permissions.ts';
import type { KeyPattern, Selector } from './selector.ts';

export interface KeyAccessRequest {
  readonly key: Buffer;
  readonly reads: boolean;
  readonly writes: boolean;
}

export interface ChannelAccessRequest {
  readonly channel: Buffer;
  /** True for a pattern subscription, which must match an allowed pattern literally. */
  readonly isPattern: boolean;
}

export interface DatabaseAccessRequest {
  readonly db: number | 'all';
  /** For ACL LOG: the index if the request names it, otherwise the command. */
  readonly label: string;
}

/** The command, databases, keys and channels that a request needs access to. */
export interface AccessRequest {
  /** Full command name, or undefined if the command is exempt from command permissions. */
  readonly command: string | undefined;
  readonly firstArgument: Buffer | undefined;
  databases(): readonly DatabaseAccessRequest[];
  keys(): readonly KeyAccessRequest[];
  channels(): readonly ChannelAccessRequest[];
  /** True if the command can read keys that are not named in its arguments. */
  readsAnyKey(): boolean;
}

export type Denial =
  | { readonly reason: 'command' }
  | { readonly reason: 'any-key' }
  | { readonly reason: 'database'; readonly object: Buffer }
  | { readonly reason: 'key'; readonly object: Buffer }
  | { readonly reason: 'channel'; readonly object: Buffer };

type RankedDenial = Denial & { readonly rank: number; readonly at: number };

/**
 * Returns undefined if any selector allows the request. Otherwise returns the denial from the
 * selector that passed the most checks.
 */
export function findAclDenial(
  { selectors }: UserPermissions,
  request: AccessRequest,
): Denial | undefined {
  let furthest: RankedDenial | undefined;
  for (const selector of selectors) {
    const found = checkSelector(selector, request);
    if (found === undefined) return undefined;
    const isFurther =
      furthest === undefined ||
      found.rank > furthest.rank ||
      (found.rank === furthest.rank && found.at > furthest.at);
    if (isFurther) furthest = found;
  }
  return furthest;
}

function checkSelector(selector: Selector, request: AccessRequest): RankedDenial | undefined {
  if (!allowsCommand(selector, request)) return { reason: 'command', rank: 0, at: 0 };
  return (
    checkDatabases(selector, request) ??
    checkKeys(selector, request) ??
    checkChannels(selector, request)
  );
}

function checkDatabases({ databases }: Selector, request: AccessRequest): RankedDenial | undefined {
  if (databases === 'all') return undefined;
  const denied = request.databases().find(({ db }) => db === 'all' || !databases.includes(db));
  return denied && { reason: 'database', object: Buffer.from(denied.label), rank: 0, at: 1 };
}

function checkKeys({ keys }: Selector, request: AccessRequest): RankedDenial | undefined {
  if (keys === 'all') return undefined;
  for (const [at, use] of request.keys().entries()) {
    if (!allowsKey(keys, use)) return { reason: 'key', object: use.key, rank: 2, at };
  }
  const isAllowed = keys.some(({ glob, reads }) => reads && glob === '*') || !request.readsAnyKey();
  return isAllowed ? undefined : { reason: 'any-key', rank: 1, at: 0 };
}

function checkChannels(selector: Selector, request: AccessRequest): RankedDenial | undefined {
  if (selector.channels === 'all') return undefined;
  for (const [at, use] of request.channels().entries()) {
    if (!allowsChannel(selector, use)) {
      return { reason: 'channel', object: use.channel, rank: 3, at };
    }
  }
  return undefined;
}

function allowsCommand(selector: Selector, { command, firstArgument }: AccessRequest): boolean {
  if (command === undefined || selector.commands.has(command)) return true;
  const allowed = selector.firstArguments.get(command);
  if (allowed === undefined || firstArgument === undefined) return false;
  return allowed.includes(lowerAscii(firstArgument.toString('latin1')));
}

function allowsKey(
  patterns: readonly KeyPattern[],
  { key, reads, writes }: KeyAccessRequest,
): boolean {
  return patterns.some(
    (pattern) =>
      (pattern.reads || !reads) && (pattern.writes || !writes) && matches(pattern.glob, key),
  );
}

export function allowsChannel(
  { channels }: Pick<Selector, 'channels'>,
  { channel, isPattern }: ChannelAccessRequest,
): boolean {
  if (channels === 'all') return true;
  return isPattern
    ? channels.includes(channel.toString('latin1'))
    : channels.some((glob) => matches(glob, channel));
}

function matches(glob: string, name: Buffer): boolean {
  return globMatches(Buffer.from(glob, 'latin1'), name);
}
