/**
 * Simulated operators who change a running ring. They add nodes, change weights, and decommission
 * or remove nodes (`removals.ts`). They also make mistakes, such as starting a copy of a data
 * directory or pointing a node of another ring at this one (`outsiders.ts`). The replies that they
 * receive are checked against the adopted layouts.
 *
 *   agreement  an acknowledged change appears in some layout, and a refused change in none
 */
import type { Clients } from './clients.ts';
import { Outsiders } from './outsiders.ts';
import { ask, askRing, type Hands } from './people.ts';
import { Removals } from './removals.ts';
import { isError } from './requests.ts';
import type { RingChange } from './ring-changes.ts';
import type { Referee } from './running.ts';

const lookMs = 200;

interface Weighing {
  readonly id: string;
  readonly weight: number;
  readonly said: 'yes' | 'no';
}

export class Operators {
  readonly #referee: Referee;
  readonly #clients: Clients;
  readonly #hands: Hands;
  readonly #removals: Removals;
  readonly #outsiders: Outsiders;
  readonly #weighings: Weighing[] = [];
  /** Nodes whose LEAVE has been accepted but has not finished. */
  readonly #leaving = new Set<number>();
  /** Pending undo functions. Each runs at most once. */
  readonly #open = new Set<() => void>();

  constructor(referee: Referee, clients: Clients, hands: Hands) {
    this.#referee = referee;
    this.#clients = clients;
    this.#hands = hands;
    this.#removals = new Removals(referee, clients, hands);
    this.#outsiders = new Outsiders(referee, clients, hands);
  }

  /** Applies a change and returns a function that undoes it. */
  strike(change: RingChange): () => void {
    switch (change.kind) {
      case 'join':
        this.#join(change.nodes, change.seeds);
        return () => {};
      case 'weigh':
        for (const [at, node] of change.nodes.entries()) {
          this.#weigh(node, change.target, change.weights[at] ?? 1);
        }
        return () => {};
      case 'leave':
        for (const node of change.nodes) this.#leave(node, change.at);
        return () => {};
      case 'remove':
        return this.#toUndo(change.nodes.map((node) => this.#removals.remove(node, change)));
      case 'clone':
        return this.#toUndo(
          change.nodes.map((node) => this.#outsiders.clone(node, change.stopped)),
        );
      case 'stranger':
        return this.#toUndo([this.#outsiders.admitStranger(change)]);
    }
  }

  heal(): void {
    for (const undo of this.#open) undo();
  }

  /** Describes an accepted change that has not finished, if there is one. */
  lack(): string | undefined {
    if (this.#removals.settle()) return 'a removal is in progress';
    const [node] = this.#leaving;
    return node === undefined ? undefined : `n${node + 1} has not left`;
  }

  check(): void {
    const { layouts, complain } = this.#referee;
    for (const { id, weight, said } of this.#weighings) {
      const isSo = layouts.wasEver(({ members, weights }) => {
        return weights[members.indexOf(id)] === weight;
      });
      if (isSo !== (said === 'yes')) {
        complain(
          'agreement',
          `weight ${weight}: acknowledged: ${said}, present in a layout: ${isSo}`,
        );
      }
    }
  }

  #toUndo(undone: readonly (() => void)[]): () => void {
    const undo = (): void => {
      if (!this.#open.delete(undo)) return;
      for (const one of undone) one();
    };
    this.#open.add(undo);
    return undo;
  }

  #join(nodes: readonly number[], seeds: readonly number[]): void {
    const { ring, mark, complain } = this.#referee;
    for (const node of nodes) {
      const machine = ring.at(node);
      if (ring.isPresent(node) || machine.state !== 'down') continue;
      ring.join(node, seeds).then(
        () => {
          this.#clients.reshaped();
          if (machine.isUp && this.#clients.open > 0) mark('join under load');
        },
        (error: unknown) => complain('fault', `join of n${node + 1}: ${error}`),
      );
    }
  }

  #weigh(node: number, target: number, weight: number): void {
    const { layouts, mark } = this.#referee;
    const id = layouts.idOf(target);
    if (id === undefined) return;
    askRing(this.#referee, node, ['WEIGHT', `n${target + 1}`, weight], (reply) => {
      if (!isError(reply)) this.#weighings.push({ id, weight, said: 'yes' });
      else if (reply.includes('another change is in progress')) {
        mark('change refused');
        this.#weighings.push({ id, weight, said: 'no' });
      }
    });
  }

  #leave(node: number, at: number): void {
    const { ring, layouts } = this.#referee;
    if (!ring.isPresent(node) || ring.present.length < 2) return;
    let isKnown = false;
    const goes = (): void => {
      isKnown = true;
      this.#leaving.add(node);
      this.#seeOff(node);
    };
    askRing(this.#referee, at, ['LEAVE', `n${node + 1}`], (reply) => {
      if (isKnown || !ring.isPresent(node)) return;
      if (isError(reply)) isKnown = true;
      else goes();
    });
    const isMember = (): boolean =>
      layouts.newest?.members.includes(layouts.idOf(node) ?? '') === true;
    // The node that received LEAVE may crash before replying, so watch the layout as well.
    let wasMember = isMember();
    const look = (): void => {
      if (isKnown || !ring.isPresent(node)) return;
      if (wasMember && !isMember()) goes();
      else ring.time.timers().after(lookMs, look);
      wasMember = isMember();
    };
    ring.time.timers().after(lookMs, look);
  }

  /**
   * Shuts down a leaving node once it has handed off all its data. A node that restarted after
   * leaving keeps its redundant records, because the members no longer know it; that case is
   * recognized by its error reply.
   */
  #seeOff(node: number): void {
    const { ring, layouts } = this.#referee;
    if (!this.#leaving.has(node)) return;
    const id = layouts.idOf(node) ?? '';
    const isOut = !layouts.isChanging && layouts.newest?.members.includes(id) === false;
    const { rows } = ring.at(node).disk;
    const isEmpty = [...rows.keys()].every((name) => !/^[dh]/.test(name));
    if (isOut && isEmpty) {
      this.#letGo(node);
      return;
    }
    if (isOut) {
      ask(this.#referee, node, ['DBSIZE'], (reply) => {
        if (isError(reply) && reply.includes('has left its ring')) this.#letGo(node);
      });
    }
    ring.time.timers().after(lookMs, () => this.#seeOff(node));
  }

  #letGo(node: number): void {
    const { ring, mark } = this.#referee;
    if (!this.#leaving.delete(node)) return;
    ring.trace.add('people', `n${node + 1} has left`);
    mark('a member left');
    const canSaySo = ring.at(node).isUp && !this.#clients.cloned.has(node);
    if (!canSaySo) this.#removals.removeLeaver(node);
    ring.leave(node);
    this.#hands.stop(node, () => {});
  }
}
