/** Builds the command table of the scratch node from this server's own. */
import { assert } from '../../base/assert.ts';
import type { Command, Handler } from '../core/command.ts';
import { firstArgumentKey } from '../metadata/command-metadata.ts';

export type Args = readonly Buffer[];

export function buildRequest(...words: readonly (string | number | bigint | Buffer)[]): Buffer[] {
  return words.map((word) => (Buffer.isBuffer(word) ? word : Buffer.from(String(word))));
}

/** The argument as a lower-case keyword; empty if it is missing. */
export function toKeyword(argument: Buffer | undefined): string {
  return argument?.toString('latin1', 0, 64).toLowerCase() ?? '';
}

export class ReplayTable {
  readonly #rows: Map<string, Command>;

  constructor(rows: readonly Command[]) {
    this.#rows = new Map(rows.map((row) => [row.name, row]));
  }

  get rows(): readonly Command[] {
    return [...this.#rows.values()];
  }

  handlerOf(name: string): Handler {
    const handler = this.#rows.get(name)?.handler;
    assert(handler !== undefined, `the command table must contain ${name}`);
    return handler;
  }

  /** Replaces the handler of an existing command. */
  wrap(name: string, wrapper: (original: Handler) => Handler): void {
    const handler = wrapper(this.handlerOf(name));
    this.#rows.set(name, { ...(this.#rows.get(name) as Command), handler });
  }

  /** Changes the arguments of an existing command before it runs. */
  rewrite(name: string, change: (args: Args) => Args): void {
    this.wrap(name, (original) => (call, args) => original(call, change(args)));
  }

  /** Adds a write command that clients of this server do not have. */
  add(name: string, arity: number, handler: Handler): void {
    const undocumented = { group: 'generic', since: '', summary: '', syntax: '' } as const;
    this.#rows.set(name, {
      ...undocumented,
      name,
      arity,
      flags: ['write'],
      keys: firstArgumentKey,
      handler,
    });
  }
}
