/**
 * Fails a load when `maxmemory` evicts keys. It would otherwise report success for a ring that holds
 * only part of the file.
 */

import { RedisError } from '../../base/errors.ts';
import { formatHumanSize } from '../../base/units.ts';
import type { CommandDeps, MemberSize } from '../core/deps.ts';

const checkIntervalMs = 100;

export class EvictionWatch {
  readonly #deps: CommandDeps;
  readonly #before: readonly MemberSize[];

  static async start(deps: CommandDeps): Promise<EvictionWatch> {
    return new EvictionWatch(deps, await memberSizes(deps));
  }

  private constructor(deps: CommandDeps, before: readonly MemberSize[]) {
    this.#deps = deps;
    this.#before = before;
  }

  /** Passes the items on, and checks in between. */
  async *during<T>(items: AsyncIterable<T>): AsyncGenerator<T> {
    const { clock } = this.#deps.system;
    let nextCheckMs = clock.monotonicMs() + checkIntervalMs;
    for await (const item of items) {
      if (clock.monotonicMs() >= nextCheckMs) {
        await this.check();
        nextCheckMs = clock.monotonicMs() + checkIntervalMs;
      }
      yield item;
    }
  }

  /** Throws if a member has evicted keys since the start, or is about to. */
  async check(): Promise<void> {
    for (const { name, ...size } of await memberSizes(this.#deps)) {
      const before = this.#before.find((member) => member.name === name) ?? size;
      const isOver = size.evicts && size.limitBytes > 0 && size.usedBytes > size.limitBytes;
      if (!isOver && size.evictedKeys <= before.evictedKeys) continue;
      throw new RedisError(
        `OOM ${name} has reached its maxmemory of ${formatHumanSize(size.limitBytes)} and is evicting ` +
          'keys; raise the limit, or add EVICT to load regardless',
      );
    }
  }
}

async function memberSizes({ imports, memory }: CommandDeps): Promise<readonly MemberSize[]> {
  return imports?.memberSizes() ?? [{ ...memory.dataSize, name: 'this node' }];
}
