/**
 * Simulated operators who change a running ring. They add nodes, change weights, and decommission
 * or remove nodes (`removals.ts`). They also make mistakes, such as starting a copy of a data
 * directory or pointing a node of another ring at this one (`outsiders.ts`). The replies that they
 * receive are checked against the adopted layouts.
 *
 *   agreement  an acknowledged change appears in some layout, and a refused change in none
 */

import type { CheckerContext } from './checker-context.ts';
import type { SimClients } from './clients.ts';
import { type ProcessControl, sendAdminCommand, sendRingCommand } from './operator-commands.ts';
import { ForeignNodes } from './outsiders.ts';
import type { RingChange } from './plan-types.ts';
import { NodeRemovals } from './removals.ts';
import { isError } from './requests.ts';

const pollMs = 200;

interface WeightChange {
  readonly id: string;
  readonly weight: number;
  readonly accepted: 'yes' | 'no';
}

export class SimOperators {
  readonly #checks: CheckerContext;
  readonly #clients: SimClients;
  readonly #processes: ProcessControl;
  readonly #removals: NodeRemovals;
  readonly #outsiders: ForeignNodes;
  readonly #weightChanges: WeightChange[] = [];
  /** Nodes whose LEAVE has been accepted but has not finished. */
  readonly #leaving = new Set<number>();
  /** Pending undo functions. Each runs at most once. */
  readonly #pendingUndos = new Set<() => void>();

  constructor(checks: CheckerContext, clients: SimClients, processes: ProcessControl) {
    this.#checks = checks;
    this.#clients = clients;
    this.#processes = processes;
    this.#removals = new NodeRemovals(checks, clients, processes);
    this.#outsiders = new ForeignNodes(checks, clients, processes);
  }

  /** Applies a change and returns a function that undoes it. */
  apply(change: RingChange): () => void {
    switch (change.kind) {
      case 'join':
        this.#join(change.nodes, change.seeds);
        return () => {};
      case 'weigh':
        for (const [at, node] of change.nodes.entries()) {
          this.#setWeight(node, change.target, change.weights[at] ?? 1);
        }
        return () => {};
      case 'leave':
        for (const node of change.nodes) this.#leave(node, change.at);
        return () => {};
      case 'remove':
        return this.#registerUndo(change.nodes.map((node) => this.#removals.remove(node, change)));
      case 'clone':
        return this.#registerUndo(
          change.nodes.map((node) => this.#outsiders.clone(node, change.stopped)),
        );
      case 'stranger':
        return this.#registerUndo([this.#outsiders.startForeignNode(change)]);
    }
  }

  heal(): void {
    for (const undo of this.#pendingUndos) undo();
  }

  /** Describes an accepted change that has not finished, if there is one. */
  unfinishedChange(): string | undefined {
    if (this.#removals.settle()) return 'a removal is in progress';
    const [node] = this.#leaving;
    return node === undefined ? undefined : `n${node + 1} has not left`;
  }

  check(): void {
    const { layouts, reportViolation } = this.#checks;
    for (const { id, weight, accepted } of this.#weightChanges) {
      const wasAdopted = layouts.someAdopted(({ members, weights }) => {
        return weights[members.indexOf(id)] === weight;
      });
      if (wasAdopted !== (accepted === 'yes')) {
        reportViolation(
          'agreement',
          `weight ${weight}: acknowledged: ${accepted}, present in a layout: ${wasAdopted}`,
        );
      }
    }
  }

  #registerUndo(reverts: readonly (() => void)[]): () => void {
    const undo = (): void => {
      if (!this.#pendingUndos.delete(undo)) return;
      for (const one of reverts) one();
    };
    this.#pendingUndos.add(undo);
    return undo;
  }

  #join(nodes: readonly number[], seeds: readonly number[]): void {
    const { ring, mark, reportViolation } = this.#checks;
    for (const node of nodes) {
      const machine = ring.at(node);
      if (ring.isPresent(node) || machine.state !== 'down') continue;
      ring.join(node, seeds).then(
        () => {
          this.#clients.onConnectivityChange();
          if (machine.isUp && this.#clients.open > 0) mark('join under load');
        },
        (error: unknown) => reportViolation('fault', `join of n${node + 1}: ${error}`),
      );
    }
  }

  #setWeight(node: number, target: number, weight: number): void {
    const { layouts, mark } = this.#checks;
    const id = layouts.idOf(target);
    if (id === undefined) return;
    sendRingCommand(this.#checks, node, ['WEIGHT', `n${target + 1}`, weight], (reply) => {
      if (!isError(reply)) this.#weightChanges.push({ id, weight, accepted: 'yes' });
      else if (reply.includes('another change is in progress')) {
        mark('change refused');
        this.#weightChanges.push({ id, weight, accepted: 'no' });
      }
    });
  }

  #leave(node: number, at: number): void {
    const { ring, layouts } = this.#checks;
    if (!ring.isPresent(node) || ring.present.length < 2) return;
    let isKnown = false;
    const onAccepted = (): void => {
      isKnown = true;
      this.#leaving.add(node);
      this.#awaitDrained(node);
    };
    sendRingCommand(this.#checks, at, ['LEAVE', `n${node + 1}`], (reply) => {
      if (isKnown || !ring.isPresent(node)) return;
      if (isError(reply)) isKnown = true;
      else onAccepted();
    });
    const isMember = (): boolean =>
      layouts.newest?.members.includes(layouts.idOf(node) ?? '') === true;
    // The node that received LEAVE may crash before replying, so watch the layout as well.
    let wasMember = isMember();
    const poll = (): void => {
      if (isKnown || !ring.isPresent(node)) return;
      if (wasMember && !isMember()) onAccepted();
      else ring.time.timers().after(pollMs, poll);
      wasMember = isMember();
    };
    ring.time.timers().after(pollMs, poll);
  }

  /**
   * Shuts down a leaving node once it has handed off all its data. A node that restarted after
   * leaving keeps its redundant records, because the members no longer know it; that case is
   * recognized by its error reply.
   */
  #awaitDrained(node: number): void {
    const { ring, layouts } = this.#checks;
    if (!this.#leaving.has(node)) return;
    const id = layouts.idOf(node) ?? '';
    const hasLeft = !layouts.isChanging && layouts.newest?.members.includes(id) === false;
    const { rows } = ring.at(node).disk;
    const isEmpty = [...rows.keys()].every((name) => !/^[dh]/.test(name));
    if (hasLeft && isEmpty) {
      this.#decommission(node);
      return;
    }
    if (hasLeft) {
      sendAdminCommand(this.#checks, node, ['DBSIZE'], (reply) => {
        if (isError(reply) && reply.includes('has left its ring')) this.#decommission(node);
      });
    }
    ring.time.timers().after(pollMs, () => this.#awaitDrained(node));
  }

  #decommission(node: number): void {
    const { ring, mark } = this.#checks;
    if (!this.#leaving.delete(node)) return;
    ring.trace.add('people', `n${node + 1} has left`);
    mark('a member left');
    const canAnnounceLeave = ring.at(node).isUp && !this.#clients.cloned.has(node);
    if (!canAnnounceLeave) this.#removals.removeLeaver(node);
    ring.leave(node);
    this.#processes.stop(node, () => {});
  }
}
