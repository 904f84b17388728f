/** Reconstructs the Lua call stack from V8's stack, so that only scripts that fail pay for it. */
import type { Chunk, Site } from './chunk.ts';
import { machine, spend } from './machine.ts';

/** One level of the Lua call stack. */
export interface Level {
  readonly chunk?: Chunk;
  readonly site?: Site | undefined;
  /** True if this function made the call directly rather than through a metamethod. */
  readonly direct?: boolean;
}

/**
 * Libraries and metamethods call Lua code through these functions in `call.ts`. Their frames are
 * identified by name.
 */
const nativeCaller = 'invoke';

const metamethodCaller = 'invokeMetamethod';

/** Frames below this function in `coroutine.ts` belong to another coroutine. */
const coroutineCaller = 'continueCoroutine';

const stepsPerFrame = 10;

/** Enough frames to find the nearest callers, unless a library function recurses. */
const nearFrames = 12;

export function originOf(level: Level | undefined): string | undefined {
  if (level === undefined) return undefined;
  return level.chunk ? `${level.chunk.source}:${level.site?.line ?? -1}` : '=[C]:-1';
}

export function levels(): Level[] {
  const near = levelsWithin(nearFrames);
  return near.length > 0 ? near : levelsWithin(Number.POSITIVE_INFINITY);
}

function levelsWithin(most: number): Level[] {
  const found: Level[] = [];
  let direct = true;
  const frames = stack(most);
  spend(stepsPerFrame * frames.length);
  for (const frame of frames) {
    const name = frame.getFunctionName();
    const file = frame.getFileName();
    if (name === coroutineCaller) break;
    if (name === nativeCaller) found.push({});
    else if (name === metamethodCaller) direct = false;
    else if (file?.startsWith('lua:')) {
      const chunk = machine.chunks.find((known) => known.file === file);
      const site = chunk?.siteAt(frame.getColumnNumber() ?? 0);
      if (chunk !== undefined) found.push({ chunk, site, direct });
      direct = true;
    }
  }
  return found;
}

function stack(limit: number): readonly NodeJS.CallSite[] {
  const { prepareStackTrace, stackTraceLimit } = Error;
  const holder: { stack?: unknown } = {};
  try {
    Error.stackTraceLimit = limit;
    Error.prepareStackTrace = (_, sites) => sites;
    Error.captureStackTrace(holder, stack);
    return holder.stack as readonly NodeJS.CallSite[];
  } finally {
    Error.prepareStackTrace = prepareStackTrace;
    Error.stackTraceLimit = stackTraceLimit;
  }
}

/**
 * Returns an error prefix such as `user_script:1: ` for a stack level. Level 1 is the caller of the
 * failing function.
 */
export function position(level: number, near: readonly Level[] = levels()): string {
  const found = near.length < level ? levelsWithin(Number.POSITIVE_INFINITY) : near;
  const { chunk, site } = found[level - 1] ?? {};
  const isLost = site?.call?.isTail === true && found[level - 2]?.chunk !== undefined;
  return chunk === undefined || site === undefined || isLost ? '' : `${chunk.name}:${site.line}: `;
}

/**
 * Returns the source location of the current call or operation, or undefined if a library function
 * initiated it.
 */
export function siteOf([level]: readonly Level[]): Site | undefined {
  return level?.direct === true ? level.site : undefined;
}

export function operation(near: readonly Level[]): Site | undefined {
  const site = siteOf(near);
  return site?.call === undefined ? site : undefined;
}
