/** Keeps this node apart from members whose release is too old to share a ring with it. */

import { RedisError } from '../../base/errors.ts';
import type { Log } from '../../base/runtime/interfaces.ts';
import { type CapabilitySet, hasCapability } from '../../cluster/leadership/capabilities.ts';

export class VersionGuard {
  readonly #log: Log;
  /** The reason for refusing each member, by name. */
  readonly #refusals = new Map<string, string>();

  constructor(log: Log) {
    this.#log = log;
  }

  /** Why this node must not start, if a member is too old. */
  get refusal(): string | undefined {
    return this.#refusals.values().next().value;
  }

  /** Throws to refuse a ping or its reply, so that the two nodes see each other as down. */
  checkPing(name: string, capabilities: CapabilitySet): void {
    if (hasCapability(capabilities, 'leadership')) {
      this.#refusals.delete(name);
      return;
    }
    const reason =
      `member ${name} runs release 5394cea, which cannot share a ring with this version; ` +
      'upgrade every member to 52c81810 first and then to 0.2.0, or stop all members and ' +
      'upgrade them together';
    if (!this.#refusals.has(name)) this.#log.warning(reason);
    this.#refusals.set(name, reason);
    throw new RedisError(`ERR ${reason}`);
  }
}
