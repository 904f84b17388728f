/**
 * This node's script cache, keyed by SHA1. Scripts from SCRIPT LOAD are kept until SCRIPT FLUSH.
 * Scripts from EVAL are evicted in LRU order, because applications that embed arguments in the
 * source create a new script with every call. Scripts forwarded to another member are cached too:
 * the client will follow up with EVALSHA, and that member may be down by then.
 */

import { ownedCopy } from '../../base/bytes.ts';
import { RedisError } from '../../base/errors.ts';
import type { ScriptSources } from '../../cluster/scripts/script-exchange.ts';
import type { Script } from '../../redis/lua/host.ts';
import { compileScript } from '../../redis/lua/script.ts';
import { sha1 } from '../../redis/lua/sha1.ts';

export const maxEvalScripts = 500;
const maxRecentSources = 64;

export interface CachedScript {
  readonly script: Script;
  readonly source: Buffer;
}

export class ScriptCache implements ScriptSources {
  readonly #loaded = new Map<string, CachedScript>();
  /** Scripts from EVAL, in LRU order. */
  readonly #evaluated = new Map<string, CachedScript>();
  /** Uncompiled sources of scripts forwarded to other nodes, least recently sent first. */
  readonly #forwarded = new Map<string, Buffer>();
  /** Recently used sources, by `recentIndex`. Comparing a source is much cheaper than hashing it. */
  readonly #recent = new Map<number, { readonly sha1: string; readonly source: Buffer }>();

  get count(): number {
    return this.#loaded.size + this.#evaluated.size;
  }

  get bytes(): number {
    let sum = 0;
    for (const scripts of [this.#loaded, this.#evaluated]) {
      for (const { source } of scripts.values()) sum += source.length;
    }
    return sum;
  }

  /** `sha1` must be lowercase. */
  find(sha1: string): CachedScript | undefined {
    const loaded = this.#loaded.get(sha1);
    if (loaded !== undefined) return loaded;
    const cached = this.#evaluated.get(sha1) ?? this.#compileForwarded(sha1);
    if (cached !== undefined) putLru(this.#evaluated, sha1, cached);
    return cached;
  }

  sourceOf(sha1: string): Buffer | undefined {
    return this.#forwarded.get(sha1) ?? this.find(sha1)?.source;
  }

  /** Returns the cached source without compiling it or changing the LRU order. */
  peek(sha1: string): Buffer | undefined {
    return (
      (this.#loaded.get(sha1) ?? this.#evaluated.get(sha1))?.source ?? this.#forwarded.get(sha1)
    );
  }

  /** Like `peek`, but finds the cache's own copy of the given source. */
  peekBySource(source: Buffer): Buffer | undefined {
    const name = this.#sha1Of(source);
    const cached = this.peek(name);
    if (cached !== undefined) this.#remember(name, cached);
    return cached;
  }

  #sha1Of(source: Buffer): string {
    const recent = this.#recent.get(recentIndex(source));
    return recent?.source.equals(source) ? recent.sha1 : sha1(source);
  }

  /** `source` must be the cache's own copy. */
  #remember(sha1: string, source: Buffer): void {
    const index = recentIndex(source);
    if (this.#recent.get(index)?.source !== source) this.#recent.set(index, { sha1, source });
  }

  /** Caches the source of a script that is being forwarded to another member. */
  addForwarded(source: Buffer): void {
    const name = this.#sha1Of(source);
    if (this.#loaded.has(name) || this.#evaluated.has(name)) return;
    putLru(this.#forwarded, name, this.#forwarded.get(name) ?? ownedCopy(source));
  }

  *loaded(): Iterable<Buffer> {
    for (const { source } of this.#loaded.values()) yield source;
  }

  /** Adds a script received from a peer, which has already compiled it successfully. */
  learn(source: Buffer): void {
    try {
      this.add(source, 'loaded');
    } catch (error) {
      if (!(error instanceof RedisError)) throw error;
    }
  }

  /**
   * Caches a script, compiling it only if it is new. Throws a `RedisError` if compilation fails.
   */
  add(source: Buffer, origin: 'loaded' | 'evaluated'): Script {
    const name = this.#sha1Of(source);
    const found = this.find(name);
    const cached = found ?? { script: compileScript(source), source: ownedCopy(source) };
    if (origin === 'loaded') {
      this.#evaluated.delete(name);
      this.#loaded.set(name, cached);
    } else if (found === undefined) putLru(this.#evaluated, name, cached);
    this.#remember(name, cached.source);
    return cached.script;
  }

  flush(): void {
    this.#loaded.clear();
    this.#evaluated.clear();
    this.#forwarded.clear();
    this.#recent.clear();
  }

  #compileForwarded(sha1: string): CachedScript | undefined {
    const source = this.#forwarded.get(sha1);
    if (source === undefined) return undefined;
    this.#forwarded.delete(sha1);
    try {
      return { script: compileScript(source), source };
    } catch (error) {
      if (error instanceof RedisError) return undefined;
      throw error;
    }
  }
}

function putLru<T>(scripts: Map<string, T>, sha1: string, script: T): void {
  scripts.delete(sha1);
  scripts.set(sha1, script);
  if (scripts.size <= maxEvalScripts) return;
  const [oldest] = scripts.keys();
  if (oldest !== undefined) scripts.delete(oldest);
}

function recentIndex({ length }: Buffer): number {
  return length % maxRecentSources;
}
