/**
 * Simulates permanent machine failures. Once the members see a node as down, an operator removes it
 * (DYN.RING REMOVE) or starts an empty replacement (--replace-node). The removed node later returns
 * with a poisoned record, which no member may accept (invariant I24). The failure may happen during
 * a layout change, which then waits for the dead node.
 */
import { fromMapKey } from '../../lib/base/bytes.ts';
import { createRealSystem } from '../../lib/base/runtime/system.ts';
import { siblingKind } from '../../lib/model/causal/record.ts';
import { encodeRecordRow } from '../../lib/storage/records/stored-record.ts';
import { silentLog } from '../support/logs.ts';
import type { Clients } from './clients.ts';
import { askRing, type Hands, poison, type Status } from './people.ts';
import { isError } from './requests.ts';
import type { RingChange } from './ring-changes.ts';
import type { Referee } from './running.ts';

const { hashes } = createRealSystem(silentLog);

const lookMs = 200;
const askAgainMs = 500;
/** Time after which a requested removal that has not been agreed is considered failed. */
const agreedMs = 12_000;
/** A short polling interval, because a layout change may last only a few hundred milliseconds. */
const lookAmidMs = 20;

type Removal = RingChange & { readonly kind: 'remove' };

export class Removals {
  readonly #referee: Referee;
  readonly #clients: Clients;
  readonly #hands: Hands;
  /** Nodes that are meant to be removed but whose removal has not been observed yet. */
  readonly #doubtful = new Set<number>();
  /** Maps each failed node to its replacement. */
  readonly #heirs = new Map<number, number>();
  readonly #founders: number;
  /** A requested removal may still take effect until this time. */
  #openUntilMs = Number.NEGATIVE_INFINITY;

  constructor(referee: Referee, clients: Clients, hands: Hands) {
    this.#referee = referee;
    this.#clients = clients;
    this.#hands = hands;
    this.#founders = referee.ring.present.length;
  }

  /**
   * Retires the nodes that a layout has removed. Returns true if more removals may still complete.
   */
  settle(): boolean {
    for (const node of this.#doubtful) if (this.#isRemoved(node)) this.#giveUp(node);
    if (this.#doubtful.size === 0) return false;
    if (this.#referee.ring.time.nowMs < this.#openUntilMs) return true;
    for (const node of this.#doubtful) this.#disinherit(node);
    return false;
  }

  /** Cancels a replacement that never came up, so that the original node keeps its membership. */
  #disinherit(node: number): void {
    const { ring } = this.#referee;
    const heir = this.#heirs.get(node);
    if (heir === undefined || !ring.isPresent(heir) || ring.at(heir).isUp) return;
    ring.leave(heir);
    this.#hands.kill(heir);
  }

  /** Schedules the node's failure and removal. Returns a function that restarts its machine. */
  remove(node: number, { at, amid, heir }: Removal): () => void {
    const { ring } = this.#referee;
    let isOver = false;
    let comeBack = (): void => {};
    const look = (): void => {
      if (isOver) return;
      if ((!amid || this.#isAmidChange(node)) && this.#mayDie(node)) {
        comeBack = this.#killForGood(node, at, heir);
      } else ring.time.timers().after(amid ? lookAmidMs : lookMs, look);
    };
    look();
    return () => {
      isOver = true;
      comeBack();
    };
  }

  /** Removes a leaving node that was shut down before announcing its departure, once it is down. */
  removeLeaver(node: number): void {
    const { ring, layouts, mark } = this.#referee;
    const wanted = layouts.idOf(node) ?? '';
    const look = (): void => {
      for (const at of ring.present) {
        askRing(this.#referee, at, ['STATUS'], (reply) => {
          if (isError(reply)) return;
          const { members } = reply as Status;
          if (!members.some(({ id, state }) => id === wanted && state === 'down')) return;
          askRing(this.#referee, at, ['REMOVE', wanted], (said) => {
            if (!isError(said)) mark('a dead leaver was removed');
          });
        });
      }
      if (!layouts.newest?.removed.includes(wanted)) ring.time.timers().after(agreedMs / 4, look);
    };
    ring.time.timers().after(lookMs, look);
  }

  /** True while a layout change that depends on the node is in progress. */
  #isAmidChange(node: number): boolean {
    const { layouts } = this.#referee;
    const id = layouts.idOf(node) ?? '';
    return layouts.isChanging && layouts.newest?.members.includes(id) === true;
  }

  /** True if the node is running and all its data also exists on other nodes. */
  #mayDie(node: number): boolean {
    const { ring, copies, ledger } = this.#referee;
    if (!ring.isPresent(node) || ring.at(node).state === 'down') return false;
    return [...ledger.keys.keys()].every((key) => copies.isSpare(node, key));
  }

  /** Kills the node, then removes or replaces it once the members see it as down. */
  #killForGood(node: number, at: number, heir: number | undefined): () => void {
    const { ring, copies } = this.#referee;
    let isOver = false;
    this.#hands.kill(node);
    // From now on its data does not count as a replica.
    copies.doomed.add(node);
    this.#clients.robbed(node);
    this.#doubtful.add(node);
    const { host } = ring.at(node);
    const next = (): void => {
      if (this.#isRemoved(node)) this.#giveUp(node);
      if (isOver || !this.#doubtful.has(node)) return;
      askRing(this.#referee, at, ['STATUS'], (reply) => {
        if (isError(reply)) return;
        const { members } = reply as Status;
        if (!members.some(({ name, state }) => name === host && state === 'down')) return;
        this.#openUntilMs = ring.time.nowMs + agreedMs;
        if (heir === undefined) askRing(this.#referee, at, ['REMOVE', host], () => {});
        else this.#appoint(heir, node, at);
      });
      ring.time.timers().after(askAgainMs, next);
    };
    next();
    return () => {
      isOver = true;
      if (this.#isRemoved(node)) this.#giveUp(node);
      copies.doomed.delete(node);
      this.#poison(node);
      this.#hands.start(node);
    };
  }

  /** Starts the replacement node, which retries until the ring admits it. */
  #appoint(heir: number, node: number, at: number): void {
    const { ring, complain } = this.#referee;
    if (this.#heirs.has(node)) return;
    this.#heirs.set(node, heir);
    ring.join(heir, [at], ring.at(node).host).then(
      () => this.#clients.reshaped(),
      (error: unknown) =>
        complain('fault', `replacement of n${node + 1} by n${heir + 1}: ${error}`),
    );
  }

  #isRemoved(node: number): boolean {
    const { layouts } = this.#referee;
    const id = layouts.idOf(node) ?? '';
    return layouts.wasEver(({ removed }) => removed.includes(id));
  }

  /** Excludes a removed node, and the data on its disk, from all further checks. */
  #giveUp(node: number): void {
    const { ring, mark } = this.#referee;
    if (!this.#doubtful.delete(node)) return;
    ring.trace.add('people', `n${node + 1} was removed`);
    if (this.#heirs.has(node)) mark('a member was replaced');
    else mark(node >= this.#founders ? 'a joiner was removed' : 'a member was removed');
    ring.leave(node);
  }

  /**
   * Writes a poisoned record to a removed node's disk, to detect any member that accepts its data.
   */
  #poison(node: number): void {
    const { ring } = this.#referee;
    const { disk } = ring.at(node);
    if (ring.isPresent(node)) return;
    const name = [...disk.rows.keys()].find((row) => row.startsWith('d'));
    if (name === undefined) return;
    const dot = { actor: 2 ** 47, stamp: 2 ** 40 };
    const sibling = {
      dot,
      order: dot.stamp,
      kind: siblingKind.value,
      expireAtMs: 0,
      bytes: poison,
    };
    const row = encodeRecordRow(
      fromMapKey(name),
      {
        state: 'live',
        dueAtMs: 0,
        localActors: { epoch: 0, actors: [] },
        record: { vv: [dot], siblings: [sibling] },
      },
      hashes.crc32,
    );
    disk.revert(fromMapKey(name), row);
  }
}
