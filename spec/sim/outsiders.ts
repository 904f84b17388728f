/**
 * Starts processes that do not belong in the ring: a clone of a node's data directory running next
 * to the original, or a node with another ring identity or cluster name.
 *
 *   I24   their data never enters the ring, and neither a clone nor its original accepts writes
 *         once they have detected each other
 */
import { toPlainReply } from '../support/fake-node.ts';
import type { CheckerContext } from './checker-context.ts';
import type { SimClients } from './clients.ts';
import { type ProcessControl, poisonValue } from './operator-commands.ts';
import type { RingChange } from './plan-types.ts';
import { isError } from './requests.ts';
import type { SimMachine } from './sim-machine.ts';

/** Time within which a clone and its original detect each other if there are no faults. */
const cloneDetectionMs = 3500;
/** Delay that lets the original restart before its clone starts. */
const cloneDelayMs = 100;

export class ForeignNodes {
  readonly #checks: CheckerContext;
  readonly #clients: SimClients;
  readonly #processes: ProcessControl;

  constructor(checks: CheckerContext, clients: SimClients, processes: ProcessControl) {
    this.#checks = checks;
    this.#clients = clients;
    this.#processes = processes;
  }

  /** Starts a clone of the node and returns a function that removes it. */
  clone(node: number, stopped: boolean): () => void {
    const { ring, copies } = this.#checks;
    const original = ring.at(node);
    if (!ring.isPresent(node) || !original.isUp || original.paused) return () => {};
    let copy: SimMachine | undefined;
    let isUndone = false;
    if (!stopped) copy = this.#startCopy(node, 0);
    else {
      this.#processes.stop(node, () => {
        if (!isUndone) copy = this.#startCopy(node, cloneDelayMs);
        this.#processes.start(node);
      });
    }
    return () => {
      isUndone = true;
      if (copy === undefined) return;
      const { disk } = copy;
      ring.discard(copy);
      copies.excuseOnlyOn(disk);
      this.#clients.cloned.delete(node);
      if (!ring.isPresent(node)) return;
      this.#processes.kill(node);
      this.#processes.start(node);
    };
  }

  #startCopy(node: number, afterMs: number): SimMachine {
    const { ring, ledger } = this.#checks;
    const copy = ring.clone(node);
    ledger.watch({ host: copy.host, disk: copy.disk }, () => {});
    this.#clients.cloned.add(node);
    this.#clients.onDataLoss(node);
    ledger.copied.add(ring.at(node).host);
    const timers = ring.time.timers();
    timers.after(afterMs, () => {
      if (!ring.outsiders.has(copy)) return;
      copy.start().then(() => {
        timers.after(cloneDetectionMs, () => this.#probe(copy));
      }, this.#fail);
    });
    return copy;
  }

  /** Checks that both the clone and the original refuse writes. */
  #probe(copy: SimMachine): void {
    const { ring, mark, faultFreeSinceMs, reportViolation } = this.#checks;
    const original = ring.at(Number(copy.host.slice(1)) - 1);
    if (!ring.outsiders.has(copy)) return;
    for (const machine of [copy, original]) {
      if (!machine.isUp || machine.paused) continue;
      const args = ['DEL', 'clone-probe'].map((word) => Buffer.from(word));
      machine.begin(machine.session(), args).listen(
        (reply) => {
          const text = toPlainReply(reply);
          if (isError(text)) mark('clone refused writes');
          else if (faultFreeSinceMs() + cloneDetectionMs < ring.time.nowMs) {
            reportViolation(
              'I24',
              `${machine.host} accepts writes while another process runs with its identity`,
            );
          }
        },
        () => {},
      );
    }
  }

  /** Starts a foreign node that tries to join, and returns a function that removes it. */
  startForeignNode({ nodes, of }: RingChange & { readonly kind: 'stranger' }): () => void {
    const { ring } = this.#checks;
    const seeds = nodes.map((node) => `${ring.at(node).host}:17000`).join(' ');
    let isStandalone = of === 'ring';
    const machine = ring.createForeignMachine(() => ({
      'cluster-name': of === 'name' ? 'other' : 'sim',
      ...(!isStandalone && { seeds }),
    }));
    const isGone = (): boolean => !ring.outsiders.has(machine);
    const runStandalone = async (): Promise<void> => {
      await machine.start();
      if (isGone()) return;
      for (const key of this.#clients.keys) {
        machine.begin(machine.session(), [Buffer.from('SET'), Buffer.from(key), poisonValue]);
      }
      await machine.stop();
      isStandalone = false;
    };
    const work = isStandalone ? runStandalone() : Promise.resolve();
    work.then(() => (isGone() ? undefined : machine.start())).catch(this.#fail);
    return () => ring.discard(machine);
  }

  readonly #fail = (error: unknown): void => {
    this.#checks.reportViolation('fault', `an outsider: ${error}`);
  };
}
