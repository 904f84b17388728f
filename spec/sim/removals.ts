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
import type { CheckerContext } from './checker-context.ts';
import type { SimClients } from './clients.ts';
import {
  type ProcessControl,
  poisonValue,
  type RingStatusReply,
  sendRingCommand,
} from './operator-commands.ts';
import type { RingChange } from './plan-types.ts';
import { isError } from './requests.ts';

const { hashes } = createRealSystem(silentLog);

const pollMs = 200;
const retryMs = 500;
/** Time after which a requested removal that has not been agreed is considered failed. */
const agreementTimeoutMs = 12_000;
/** A short polling interval, because a layout change may last only a few hundred milliseconds. */
const fastPollMs = 20;

type Removal = RingChange & { readonly kind: 'remove' };

export class NodeRemovals {
  readonly #checks: CheckerContext;
  readonly #clients: SimClients;
  readonly #processes: ProcessControl;
  /** Nodes that are meant to be removed but whose removal has not been observed yet. */
  readonly #pending = new Set<number>();
  /** Maps each failed node to its replacement. */
  readonly #replacements = new Map<number, number>();
  readonly #initialMembers: number;
  /** A requested removal may still take effect until this time. */
  #openUntilMs = Number.NEGATIVE_INFINITY;

  constructor(checks: CheckerContext, clients: SimClients, processes: ProcessControl) {
    this.#checks = checks;
    this.#clients = clients;
    this.#processes = processes;
    this.#initialMembers = checks.ring.present.length;
  }

  /**
   * Retires the nodes that a layout has removed. Returns true if more removals may still complete.
   */
  settle(): boolean {
    for (const node of this.#pending) if (this.#isRemoved(node)) this.#retire(node);
    if (this.#pending.size === 0) return false;
    if (this.#checks.ring.time.nowMs < this.#openUntilMs) return true;
    for (const node of this.#pending) this.#cancelReplacement(node);
    return false;
  }

  /** Cancels a replacement that never came up, so that the original node keeps its membership. */
  #cancelReplacement(node: number): void {
    const { ring } = this.#checks;
    const heir = this.#replacements.get(node);
    if (heir === undefined || !ring.isPresent(heir) || ring.at(heir).isUp) return;
    ring.leave(heir);
    this.#processes.kill(heir);
  }

  /** Schedules the node's failure and removal. Returns a function that restarts its machine. */
  remove(node: number, { at, amid, heir }: Removal): () => void {
    const { ring } = this.#checks;
    let isUndone = false;
    let revive = (): void => {};
    const poll = (): void => {
      if (isUndone) return;
      if ((!amid || this.#isNeededByChange(node)) && this.#isSafeToKill(node)) {
        revive = this.#killAndRemove(node, at, heir);
      } else ring.time.timers().after(amid ? fastPollMs : pollMs, poll);
    };
    poll();
    return () => {
      isUndone = true;
      revive();
    };
  }

  /** Removes a leaving node that was shut down before announcing its departure, once it is down. */
  removeLeaver(node: number): void {
    const { ring, layouts, mark } = this.#checks;
    const wanted = layouts.idOf(node) ?? '';
    const poll = (): void => {
      for (const at of ring.present) {
        sendRingCommand(this.#checks, at, ['STATUS'], (reply) => {
          if (isError(reply)) return;
          const { members } = reply as RingStatusReply;
          if (!members.some(({ id, state }) => id === wanted && state === 'down')) return;
          sendRingCommand(this.#checks, at, ['REMOVE', wanted], (removeReply) => {
            if (!isError(removeReply)) mark('a dead leaver was removed');
          });
        });
      }
      if (!layouts.newest?.removed.includes(wanted))
        ring.time.timers().after(agreementTimeoutMs / 4, poll);
    };
    ring.time.timers().after(pollMs, poll);
  }

  /** True while a layout change that depends on the node is in progress. */
  #isNeededByChange(node: number): boolean {
    const { layouts } = this.#checks;
    const id = layouts.idOf(node) ?? '';
    return layouts.isChanging && layouts.newest?.members.includes(id) === true;
  }

  /** True if the node is running and all its data also exists on other nodes. */
  #isSafeToKill(node: number): boolean {
    const { ring, copies, ledger } = this.#checks;
    if (!ring.isPresent(node) || ring.at(node).state === 'down') return false;
    return [...ledger.keys.keys()].every((key) => copies.isRedundant(node, key));
  }

  /** Kills the node, then removes or replaces it once the members see it as down. */
  #killAndRemove(node: number, at: number, heir: number | undefined): () => void {
    const { ring, copies } = this.#checks;
    let isUndone = false;
    this.#processes.kill(node);
    // From now on its data does not count as a replica.
    copies.doomed.add(node);
    this.#clients.onDataLoss(node);
    this.#pending.add(node);
    const { host } = ring.at(node);
    const next = (): void => {
      if (this.#isRemoved(node)) this.#retire(node);
      if (isUndone || !this.#pending.has(node)) return;
      sendRingCommand(this.#checks, at, ['STATUS'], (reply) => {
        if (isError(reply)) return;
        const { members } = reply as RingStatusReply;
        if (!members.some(({ name, state }) => name === host && state === 'down')) return;
        this.#openUntilMs = ring.time.nowMs + agreementTimeoutMs;
        if (heir === undefined) sendRingCommand(this.#checks, at, ['REMOVE', host], () => {});
        else this.#startReplacement(heir, node, at);
      });
      ring.time.timers().after(retryMs, next);
    };
    next();
    return () => {
      isUndone = true;
      if (this.#isRemoved(node)) this.#retire(node);
      copies.doomed.delete(node);
      this.#poison(node);
      this.#processes.start(node);
    };
  }

  /** Starts the replacement node, which retries until the ring admits it. */
  #startReplacement(heir: number, node: number, at: number): void {
    const { ring, reportViolation } = this.#checks;
    if (this.#replacements.has(node)) return;
    this.#replacements.set(node, heir);
    ring.join(heir, [at], ring.at(node).host).then(
      () => this.#clients.onConnectivityChange(),
      (error: unknown) =>
        reportViolation('fault', `replacement of n${node + 1} by n${heir + 1}: ${error}`),
    );
  }

  #isRemoved(node: number): boolean {
    const { layouts } = this.#checks;
    const id = layouts.idOf(node) ?? '';
    return layouts.someAdopted(({ removed }) => removed.includes(id));
  }

  /** Excludes a removed node, and the data on its disk, from all further checks. */
  #retire(node: number): void {
    const { ring, mark } = this.#checks;
    if (!this.#pending.delete(node)) return;
    ring.trace.add('people', `n${node + 1} was removed`);
    if (this.#replacements.has(node)) mark('a member was replaced');
    else mark(node >= this.#initialMembers ? 'a joiner was removed' : 'a member was removed');
    ring.leave(node);
  }

  /**
   * Writes a poisoned record to a removed node's disk, to detect any member that accepts its data.
   */
  #poison(node: number): void {
    const { ring } = this.#checks;
    const { disk } = ring.at(node);
    if (ring.isPresent(node)) return;
    const name = [...disk.rows.keys()].find((row) => row.startsWith('d'));
    if (name === undefined) return;
    const dot = { actor: 2 ** 47, timestamp: 2 ** 40 };
    const sibling = {
      dot,
      order: dot.timestamp,
      kind: siblingKind.value,
      expireAtMs: 0,
      bytes: poisonValue,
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
