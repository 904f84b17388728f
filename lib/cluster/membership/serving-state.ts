/**
 * Tracks conditions that stop this node from serving clients until an operator intervenes. In these
 * states the node logs the reason and returns a clear error instead of a reply that may be wrong
 * (rule: corruption is not absence).
 */
import type { Log } from '../../base/runtime/interfaces.ts';

export interface Refusal {
  readonly scope: 'everything' | 'writes';
  /** The complete RESP error, including its prefix. */
  readonly text: string;
}

type Level = 'notice' | 'warning';

export class ServingState {
  readonly #log: Pick<Log, Level>;
  #refusal: Refusal | undefined;

  constructor(log: Pick<Log, Level>) {
    this.#log = log;
  }

  get refusal(): Refusal | undefined {
    return this.#refusal;
  }

  /**
   * Called when this node has created a new ring although an existing ring expects its member
   * `name` at this address.
   */
  markDiskLost(name: string): void {
    this.#refuse(
      'everything',
      `this node has lost its data: it was member ${name} of an existing ring; restart it ` +
        `with an empty data directory, seeds and --replace-node ${name}`,
    );
  }

  markRemoved(): void {
    this.#refuse(
      'everything',
      'this node was removed from its ring: restart it with an empty data directory',
    );
  }

  markLeft(): void {
    const text =
      'this node has left its ring: restart it with an empty data directory to join again';
    this.#refuse('everything', text, 'notice');
  }

  /** Called when a member reports that the ring is linked, although this node has no `region`. */
  markRegionMissing(name: string): void {
    this.#refuse(
      'everything',
      `this ring is linked to other regions: restart this node with 'region ${name}'`,
    );
  }

  /** Called when another process is running under this node's ID. */
  markCloned(): void {
    this.#refuse(
      'writes',
      'two processes run as this node, on copies of one data directory: stop both, empty ' +
        'one of the directories and restart',
    );
  }

  #refuse(scope: Refusal['scope'], reason: string, level: Level = 'warning'): void {
    const text = `CLUSTERDOWN ${reason}`;
    if (this.#refusal?.scope === 'everything' || this.#refusal?.text === text) return;
    this.#refusal = { scope, text };
    this.#log[level](reason);
  }
}
