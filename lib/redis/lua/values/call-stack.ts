/** Reconstructs the Lua call stack from V8's stack, so that only scripts that fail pay for it. */
import type { LuaChunk, SourceSite } from './chunk.ts';
import { machine, spendFuel } from './machine.ts';

/** One level of the Lua call stack. */
export interface LuaStackFrame {
  readonly chunk?: LuaChunk;
  readonly site?: SourceSite | undefined;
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

export function formatFrameOrigin(level: LuaStackFrame | undefined): string | undefined {
  if (level === undefined) return undefined;
  return level.chunk ? `${level.chunk.source}:${level.site?.line ?? -1}` : '=[C]:-1';
}

export function captureLuaStack(): LuaStackFrame[] {
  const topFrames = captureFrames(nearFrames);
  return topFrames.length > 0 ? topFrames : captureFrames(Number.POSITIVE_INFINITY);
}

function captureFrames(maxFrames: number): LuaStackFrame[] {
  const found: LuaStackFrame[] = [];
  let direct = true;
  const frames = stack(maxFrames);
  spendFuel(stepsPerFrame * frames.length);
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
export function errorPositionPrefix(
  level: number,
  topFrames: readonly LuaStackFrame[] = captureLuaStack(),
): string {
  const found = topFrames.length < level ? captureFrames(Number.POSITIVE_INFINITY) : topFrames;
  const { chunk, site } = found[level - 1] ?? {};
  const isTailCalled = site?.call?.isTail === true && found[level - 2]?.chunk !== undefined;
  return chunk === undefined || site === undefined || isTailCalled
    ? ''
    : `${chunk.name}:${site.line}: `;
}

/**
 * Returns the source location of the current call or operation, or undefined if a library function
 * initiated it.
 */
export function currentSite([level]: readonly LuaStackFrame[]): SourceSite | undefined {
  return level?.direct === true ? level.site : undefined;
}

export function currentOperatorSite(topFrames: readonly LuaStackFrame[]): SourceSite | undefined {
  const site = currentSite(topFrames);
  return site?.call === undefined ? site : undefined;
}
