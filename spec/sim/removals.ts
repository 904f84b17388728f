/**
 * Machines that die for good. An operator gives each up (DYN.RING REMOVE) once the members see that
 * it is dead, or starts an empty one that takes its place (--replace-node); in the end it comes back
 * with something to say, to which no member may listen (I24). Such a death may come in the middle of
 * a change of the ring, which then waits for the dead one.
 */
import { fromMapKey } from '../../lib/base/bytes.ts';
import { realSystem } from '../../lib/base/runtime/system.ts';
import { siblingKind } from '../../lib/model/causal/record.ts';
import { sealStored } from '../../lib/storage/records/stored-record.ts';
import { silentLog } from '../support/logs.ts';
import type { Clients } from './clients.ts';
import { askRing, type Hands, poison, type Status } from './people.ts';
import { isError } from './requests.ts';
import type { RingChange } from './ring-changes.ts';
import type { Referee } from './running.ts';

const { hashes } = realSystem(silentLog);

const lookMs = 200;
const askAgainMs = 500;
/** Members agree by then, or never. */
const agreedMs = 12_000;
/** A change may take no more than some tenths of a second. */
const lookAmidMs = 20;

type Removal = RingChange & { readonly kind: 'remove' };

export class Removals {
  readonly #referee: Referee;
  readonly #clients: Clients;
  readonly #hands: Hands;
  /** That they wanted to remove, and have not seen removed. */
  readonly #doubtful = new Set<number>();
  /** By those whose places they are to take. */
  readonly #heirs = new Map<number, number>();
  readonly #founders: number;
  /** Until then what was asked may still come about. */
  #openUntilMs = Number.NEGATIVE_INFINITY;

  constructor(referee: Referee, clients: Clients, hands: Hands) {
    this.#referee = referee;
    this.#clients = clients;
    this.#hands = hands;
    this.#founders = referee.ring.present.length;
  }

  /** Nodes that are in no layout any more are given up. Answers whether more may follow. */
  settle(): boolean {
    for (const node of this.#doubtful) if (this.#isRemoved(node)) this.#giveUp(node);
    if (this.#doubtful.size === 0) return false;
    if (this.#referee.ring.time.nowMs < this.#openUntilMs) return true;
    for (const node of this.#doubtful) this.#disinherit(node);
    return false;
  }

  /** Unless the node is alive again: then it keeps its place. */
  #disinherit(node: number): void {
    const { ring } = this.#referee;
    const heir = this.#heirs.get(node);
    if (heir === undefined || !ring.isPresent(heir) || ring.at(heir).isUp) return;
    ring.leave(heir);
    this.#hands.kill(heir);
  }

  /** The answer undoes it. */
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

  /** A node that was taken away before it had said that it left is removed once it shows as down. */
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

  /** A change has begun that needs it, and is not over. */
  #isAmidChange(node: number): boolean {
    const { layouts } = this.#referee;
    const id = layouts.idOf(node) ?? '';
    return layouts.isChanging && layouts.newest?.members.includes(id) === true;
  }

  /** All that it holds is held elsewhere too. */
  #mayDie(node: number): boolean {
    const { ring, copies, ledger } = this.#referee;
    if (!ring.isPresent(node) || ring.at(node).state === 'down') return false;
    return [...ledger.keys.keys()].every((key) => copies.isSpare(node, key));
  }

  /** Its machine has died for good; the operator gives it up once the members see that. */
  #killForGood(node: number, at: number, heir: number | undefined): () => void {
    const { ring, copies } = this.#referee;
    let isOver = false;
    this.#hands.kill(node);
    // From now on nothing must depend on it.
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

  /** It asks the ring until it is let in. */
  #appoint(heir: number, node: number, at: number): void {
    const { ring, complain } = this.#referee;
    if (this.#heirs.has(node)) return;
    this.#heirs.set(node, heir);
    ring.join(heir, [at], ring.at(node).host).then(
      () => this.#clients.reshaped(),
      (error: unknown) => complain('fault', `n${heir + 1} for n${node + 1}: ${error}`),
    );
  }

  #isRemoved(node: number): boolean {
    const { layouts } = this.#referee;
    const id = layouts.idOf(node) ?? '';
    return layouts.wasEver(({ removed }) => removed.includes(id));
  }

  /** Its machine counts no more, whatever is on it. */
  #giveUp(node: number): void {
    const { ring, mark } = this.#referee;
    if (!this.#doubtful.delete(node)) return;
    ring.trace.add('people', `n${node + 1} is given up`);
    if (this.#heirs.has(node)) mark('a member was replaced');
    else mark(node >= this.#founders ? 'a joiner was removed' : 'a member was removed');
    ring.leave(node);
  }

  /** A removed node comes back with something to say. */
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
    const row = sealStored(
      fromMapKey(name),
      {
        standing: 'live',
        agendaAtMs: 0,
        mine: { epoch: 0, actors: [] },
        record: { vv: [dot], siblings: [sibling] },
      },
      hashes.crc32,
    );
    disk.revert(fromMapKey(name), row);
  }
}
