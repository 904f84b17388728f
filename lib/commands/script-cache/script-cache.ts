/**
 * This node's script cache, keyed by SHA1. Scripts from SCRIPT LOAD are kept until SCRIPT FLUSH.
 * Scripts from EVAL are evicted in LRU order, because applications that embed arguments in the
 * source create a new script with every call. Scripts forwarded to another member are cached too:
 * the client will follow up with EVALSHA, and that member may be down by then.
 */
import { ownedCopy } from '../../base/bytes.ts';
import { RedisError } from '../../base/errors.ts';
import type { Script } from '../../redis/lua/host.ts';
import { compileScript } from '../../redis/lua/script.ts';
import { sha1 } from '../../redis/lua/sha1.ts';
import type { ScriptSources } from '../../replication/transactions/script-exchange.ts';

export const evaluatedMax = 500;

export interface KnownScript {
  readonly script: Script;
  readonly source: Buffer;
}

export class ScriptCache implements ScriptSources {
  readonly #loaded = new Map<string, KnownScript>();
  /** Scripts from EVAL, in LRU order. */
  readonly #evaluated = new Map<string, KnownScript>();
  /** Uncompiled sources of scripts forwarded to other nodes, least recently sent first. */
  readonly #sent = new Map<string, Buffer>();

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
  find(sha1: string): KnownScript | undefined {
    const loaded = this.#loaded.get(sha1);
    if (loaded !== undefined) return loaded;
    const known = this.#evaluated.get(sha1) ?? this.#compileSent(sha1);
    if (known !== undefined) keepLast(this.#evaluated, sha1, known);
    return known;
  }

  sourceOf(sha1: string): Buffer | undefined {
    return this.#sent.get(sha1) ?? this.find(sha1)?.source;
  }

  /** Caches the source of a script that is being forwarded to another member. */
  keepSource(source: Buffer): void {
    const name = sha1(source);
    if (this.#loaded.has(name) || this.#evaluated.has(name)) return;
    keepLast(this.#sent, name, this.#sent.get(name) ?? ownedCopy(source));
  }

  *loaded(): Iterable<Buffer> {
    for (const { source } of this.#loaded.values()) yield source;
  }

  /** Adds a script received from a peer, which has already compiled it successfully. */
  learn(source: Buffer): void {
    try {
      this.take(source, 'loaded');
    } catch (error) {
      if (!(error instanceof RedisError)) throw error;
    }
  }

  /**
   * Caches a script, compiling it only if it is new. Throws a `RedisError` if compilation fails.
   */
  take(source: Buffer, how: 'loaded' | 'evaluated'): Script {
    const name = sha1(source);
    const known = this.find(name) ?? { script: compileScript(source), source: ownedCopy(source) };
    if (how === 'loaded') {
      this.#evaluated.delete(name);
      this.#loaded.set(name, known);
    } else if (!this.#loaded.has(name)) keepLast(this.#evaluated, name, known);
    return known.script;
  }

  flush(): void {
    this.#loaded.clear();
    this.#evaluated.clear();
    this.#sent.clear();
  }

  #compileSent(sha1: string): KnownScript | undefined {
    const source = this.#sent.get(sha1);
    if (source === undefined) return undefined;
    this.#sent.delete(sha1);
    try {
      return { script: compileScript(source), source };
    } catch (error) {
      if (error instanceof RedisError) return undefined;
      throw error;
    }
  }
}

function keepLast<T>(scripts: Map<string, T>, sha1: string, script: T): void {
  scripts.delete(sha1);
  scripts.set(sha1, script);
  if (scripts.size <= evaluatedMax) return;
  const [oldest] = scripts.keys();
  if (oldest !== undefined) scripts.delete(oldest);
}
