/**
 * Finds the keys that receive a sloppy write during a run, whose histories need not be linearizable.
 * Any other direct commit of a request that should be fenced is a failure (rule: going sloppy).
 */

import { DirectCommit } from '../../lib/replication/pipeline/commit/direct-commit.ts';

export class SloppyWatch {
  readonly keys = new Set<string>();
  readonly failures: string[] = [];
  readonly #commit = DirectCommit.prototype.commit;

  /** `hasFallbacks` is false if the ring never has more members than owners. */
  constructor(hasFallbacks: boolean) {
    const { failures, keys } = this;
    const commit = this.#commit;
    DirectCommit.prototype.commit = function (executed) {
      commit.call(this, executed);
      const { request, rows } = executed;
      // A sloppy write may find nothing to change in its copy, and its reply is then stale too.
      if (rows.length === 0 && (!request.isSloppy || request.isReadOnly)) return;
      // The resolution of provisional metadata declares no keys.
      const recordKeys =
        request.recordKeys.length > 0 ? request.recordKeys : rows.map(({ recordKey }) => recordKey);
      const names = recordKeys.map(({ key }) => key.toString());
      const isAllowed =
        request.policy.sloppy !== 'nowhere' ||
        request.recordKeys.some((key) => request.ignoresValue(key)) ||
        names.some((name) => keys.has(name));
      if (!hasFallbacks || !isAllowed) failures.push(`a write to ${names} was not fenced`);
      for (const name of names) keys.add(name);
    };
  }

  stop(): void {
    DirectCommit.prototype.commit = this.#commit;
  }
}
