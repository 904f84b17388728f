/** The state of running DYN.DUMP and DYN.RESTORE commands, which handle a large value in pieces. */
import { RedisError } from '../../base/errors.ts';
import { LinkedMap } from '../../base/linked-map.ts';
import type { System, Timer } from '../../base/runtime/interfaces.ts';

/** A transfer that is idle for this long has been abandoned. */
const idleMs = 60_000;
const cursorPattern = /^(\d{1,15}):(\d{1,15})(?::([0-9a-f]{40}))?$/;

export const finalCursor = '0';
export const expiredCursorMessage =
  'ERR the cursor has expired, or the key has a new coordinator; start again with cursor 0';

export interface TransferCursor {
  readonly id: number;
  readonly position: number;
}

function matchCursor(text: Buffer): readonly (string | undefined)[] {
  return cursorPattern.exec(text.toString('latin1', 0, 80)) ?? [];
}

/** Returns the ID of the node that has the cursor's transfer. The cursors of 0.3.0 do not name it. */
export function transferHolderOf(cursor: Buffer): string | undefined {
  return matchCursor(cursor)[3];
}

export function parseTransferCursor(text: Buffer): TransferCursor {
  const [, id, position] = matchCursor(text);
  if (id === undefined) throw new RedisError('ERR invalid cursor');
  return { id: Number(id), position: Number(position) };
}

interface Entry {
  /** The database and name of the key, for which the client's permissions have been checked. */
  readonly keyId: string;
  readonly transfer: object;
  readonly usedAtMs: number;
}

export class ValueTransfers {
  readonly #system: Pick<System, 'clock' | 'random' | 'timers'>;
  readonly #nodeId: string;
  /** The least recently used comes first. */
  readonly #entries = new LinkedMap<number, Entry>();
  #timer: Timer | undefined;

  constructor(system: Pick<System, 'clock' | 'random' | 'timers'>, nodeId: string) {
    this.#system = system;
    this.#nodeId = nodeId;
  }

  get isEmpty(): boolean {
    return this.#entries.oldest === undefined;
  }

  formatCursor({ id, position }: TransferCursor): string {
    return `${id}:${position}:${this.#nodeId}`;
  }

  /** Returns the ID of the new transfer. */
  add(keyId: string, transfer: object): number {
    const id = this.#system.random.u48();
    this.#entries.set(id, { keyId, transfer, usedAtMs: this.#expire() });
    this.#timer ??= this.#system.timers.every(idleMs, () => this.#expire());
    return id;
  }

  /** Returns the running transfers of a class. */
  all<T>(type: abstract new (...args: never[]) => T): readonly T[] {
    return [...this.#entries.entries()].flatMap(({ value: { transfer } }) =>
      transfer instanceof type ? [transfer] : [],
    );
  }

  /** Throws unless the key has a running transfer with this ID and class. */
  get<T>(keyId: string, id: number, type: abstract new (...args: never[]) => T): T {
    const usedAtMs = this.#expire();
    const entry = this.#entries.get(id);
    if (entry?.keyId !== keyId || !(entry.transfer instanceof type))
      throw new RedisError(expiredCursorMessage);
    this.#entries.set(id, { ...entry, usedAtMs });
    return entry.transfer;
  }

  delete(id: number): void {
    this.#entries.delete(id);
    if (this.#entries.oldest !== undefined) return;
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  /** Returns the current time. */
  #expire(): number {
    const nowMs = this.#system.clock.monotonicMs();
    const entries = this.#entries;
    while (entries.oldest !== undefined && nowMs - entries.oldest.value.usedAtMs > idleMs)
      this.delete(entries.oldest.key);
    return nowMs;
  }
}
