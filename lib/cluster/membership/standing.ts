/**
 * Whether this node may serve its clients at all. There are states that only the operator can end;
 * until then a clear refusal is better than an answer that may be wrong (rule: no guessing). It is
 * in the log as well.
 */
import type { Log } from '../../base/runtime/ports.ts';

export interface Refusal {
  readonly of: 'everything' | 'writes';
  /** A whole RESP error text. */
  readonly text: string;
}

type Level = 'notice' | 'warning';

export class Standing {
  readonly #log: Pick<Log, Level>;
  #refusal: Refusal | undefined;

  constructor(log: Pick<Log, Level>) {
    this.#log = log;
  }

  get refusal(): Refusal | undefined {
    return this.#refusal;
  }

  /** This node has founded a ring of its own, and another ring has its member of that name here. */
  lostDisk(name: string): void {
    this.#refuse(
      'everything',
      `this node has lost its data: it is ${name} of a ring that exists; start it empty with ` +
        `seeds and --replace-node ${name}`,
    );
  }

  removed(): void {
    this.#refuse('everything', 'this node was removed from its ring: start it empty');
  }

  left(): void {
    const text = 'this node has left its ring: start it empty to join again';
    this.#refuse('everything', text, 'notice');
  }

  /** Two processes run under this node's id. */
  twin(): void {
    this.#refuse(
      'writes',
      'two processes run as this node, on copies of one data directory: stop both, empty one ' +
        'directory, start again',
    );
  }

  #refuse(of: Refusal['of'], reason: string, level: Level = 'warning'): void {
    const text = `CLUSTERDOWN ${reason}`;
    if (this.#refusal?.of === 'everything' || this.#refusal?.text === text) return;
    this.#refusal = { of, text };
    this.#log[level](reason);
  }
}
