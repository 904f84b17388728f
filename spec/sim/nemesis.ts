/** Injects the faults of a plan and reverts each one when its duration ends. */

import type { CheckerContext } from './checker-context.ts';
import type { SimClients } from './clients.ts';
import { DiskFaults } from './disk-faults.ts';
import { SimOperators } from './operators.ts';
import type { Fault, InfrastructureFault, ScheduledFault } from './plan-types.ts';
import { isHarmless, isRingChange } from './ring-changes.ts';

const restartRetryMs = 500;
/** Disk slowdown factor at which a commit takes tens of milliseconds. */
const relapseSlowness = 20;
/** Time allowed for the storage check after startup. */
const storageCheckMs = 150;

export class Nemesis {
  readonly #checks: CheckerContext;
  readonly #clients: SimClients;
  readonly #disks: DiskFaults;
  readonly operators: SimOperators;
  /** Number of active faults that cut each directed link. */
  readonly #cuts = new Map<string, number>();
  #isHealed = false;
  #active = 0;
  #faultFreeSinceMs = Number.NEGATIVE_INFINITY;
  /** Number of injected faults by kind. */
  readonly injected = new Map<string, number>();

  constructor(checks: CheckerContext, clients: SimClients) {
    this.#checks = checks;
    this.#clients = clients;
    this.#disks = new DiskFaults(checks, clients);
    this.operators = new SimOperators(checks, clients, {
      kill: (node) => this.#kill(node, 'process'),
      start: (node) => this.#start(node),
      stop: (node, next) => this.#stop(node, next),
    });
  }

  start(actions: readonly ScheduledFault[]): void {
    const timers = this.#checks.ring.time.timers();
    for (const { atMs, forMs, fault } of actions) {
      timers.after(atMs, () => {
        if (this.#isHealed) return;
        this.#checks.ring.trace.add('nemesis', JSON.stringify(fault));
        const harm = isHarmless(fault) ? 0 : 1;
        this.#active += harm;
        const undo = this.#inject(fault);
        this.injected.set(fault.kind, (this.injected.get(fault.kind) ?? 0) + 1);
        timers.after(forMs, () => {
          if (!this.#isHealed) undo();
          this.#active -= harm;
          if (harm > 0) this.#faultFreeSinceMs = this.#checks.ring.time.nowMs;
          this.#clients.onConnectivityChange();
        });
      });
    }
  }

  /** The time at which the last fault ended, or Infinity while a fault is active. */
  get faultFreeSinceMs(): number {
    return this.#active > 0 ? Number.POSITIVE_INFINITY : this.#faultFreeSinceMs;
  }

  /** Reverts all faults and injects no more. */
  heal(): void {
    const { ring } = this.#checks;
    this.#isHealed = true;
    ring.trace.add('nemesis', 'heal');
    this.operators.heal();
    ring.machines.forEach((machine, node) => {
      for (const other of ring.machines.keys()) ring.heal(node, other);
      machine.disk.slowness = 1;
      machine.disk.failBatches = 0;
      machine.disk.failReads = 0;
      machine.disk.setFreeBytes(Number.POSITIVE_INFINITY);
      machine.offsetMs = 0;
      this.#resume(node);
      this.#keepUp(node);
    });
  }

  #inject(fault: Fault): () => void {
    const { ring, layouts, mark } = this.#checks;
    const reverts: (() => void)[] = [];
    if (isRingChange(fault)) return this.operators.apply(fault);
    for (const node of fault.nodes) reverts.push(this.#injectAt(fault, node));
    if (fault.kind === 'power') this.#checks.copies.excuseLost();
    if (fault.kind === 'cut' && layouts.isChanging)
      mark('network partition during a layout change');
    if (fault.kind === 'cut') reverts.push(this.#cut(fault.nodes, fault.others, fault.oneWay));
    if (fault.kind === 'reset') {
      for (const a of fault.nodes) for (const b of fault.others) ring.reset(a, b);
    }
    return () => {
      for (const undo of reverts) undo();
    };
  }

  #injectAt(fault: InfrastructureFault, node: number): () => void {
    const machine = this.#checks.ring.at(node);
    if (!this.#checks.ring.isPresent(node)) return () => {};
    switch (fault.kind) {
      case 'crash':
        this.#kill(node, 'process');
        return () => this.#start(node);
      case 'power':
        this.#kill(node, 'power');
        return () => this.#start(node);
      case 'stop':
        this.#stop(node);
        return () => this.#start(node);
      case 'relapse':
        this.#stop(node, () => this.#relapse(node, fault.afterMs));
        return () => this.#start(node);
      case 'pause':
        return this.#pause(node);
      case 'clock':
        machine.offsetMs += fault.byMs;
        return () => {};
      case 'slow-disk':
        machine.disk.slowness = fault.factor;
        return () => {
          machine.disk.slowness = 1;
        };
      case 'failing-disk':
        machine.disk.failBatches += 1;
        machine.disk.failedBatches = fault.outcome;
        return () => {
          machine.disk.failBatches = 0;
        };
      case 'failing-reads':
        machine.disk.failReads = fault.count;
        return () => {
          machine.disk.failReads = 0;
          this.#start(node);
        };
      case 'full-disk':
        machine.disk.setFreeBytes(fault.roomBytes);
        return () => {
          machine.disk.setFreeBytes(Number.POSITIVE_INFINITY);
          this.#start(node);
        };
      case 'wipe':
      case 'lost-record':
      case 'bit-flip':
      case 'lost-batch':
      case 'torn-tail':
        this.#kill(node, 'process');
        this.#disks.damage(node, fault.kind);
        return () => this.#start(node);
      case 'restore':
        return this.#backUp(node, fault.stopped);
      case 'cut':
      case 'reset':
        return () => {};
    }
  }

  #kill(node: number, kind: 'process' | 'power'): void {
    const { ring, layouts, mark } = this.#checks;
    if (layouts.isChanging) mark('crash during a change');
    ring.crash(node, kind);
    if (kind === 'power') this.#clients.onDataLoss(node);
    this.#clients.onCrash(node);
  }

  #stop(node: number, next: () => void = () => {}): void {
    const { ring, reportViolation } = this.#checks;
    const machine = ring.at(node);
    if (!machine.isUp || machine.paused) return;
    const incarnation = machine.incarnation;
    this.#clients.onStall(node);
    ring.stop(node).then(
      () => {
        if (machine.incarnation !== incarnation + 1) return;
        this.#clients.onCrash(node);
        next();
      },
      (error: unknown) => reportViolation('fault', `stop of n${node + 1}: ${error}`),
    );
  }

  /**
   * Restarts a node, waits until it trusts the state of its previous process, then slows its disk
   * and kills it.
   */
  #relapse(node: number, afterMs: number): void {
    const { ring } = this.#checks;
    const machine = ring.at(node);
    const isCancelled = (): boolean => this.#isHealed || machine.incarnation !== incarnation;
    if (this.#isHealed) return;
    const incarnation = machine.incarnation;
    this.#start(node, () => {
      ring.time.timers().after(storageCheckMs, () => {
        if (!isCancelled()) machine.disk.slowness = relapseSlowness;
      });
      ring.time.timers().after(storageCheckMs + afterMs, () => {
        if (isCancelled()) return;
        machine.disk.slowness = 1;
        this.#kill(node, 'process');
        this.#start(node);
      });
    });
  }

  /** Takes a backup and returns a function that restores it. */
  #backUp(node: number, stopped: boolean): () => void {
    let backup = stopped ? undefined : this.#disks.backUp(node);
    if (stopped) {
      this.#stop(node, () => {
        backup = this.#disks.backUp(node);
        this.#start(node);
      });
    }
    return () => {
      if (backup === undefined) return;
      this.#kill(node, 'process');
      this.#disks.restore(node, backup);
      this.#start(node);
    };
  }

  #pause(node: number): () => void {
    const { ring } = this.#checks;
    const machine = ring.at(node);
    if (!machine.isUp || machine.paused) return () => {};
    const incarnation = machine.incarnation;
    ring.pause(node);
    this.#clients.onStall(node);
    return () => {
      if (machine.incarnation === incarnation) this.#resume(node);
    };
  }

  #resume(node: number): void {
    const { ring } = this.#checks;
    if (ring.at(node).paused) ring.resume(node);
  }

  /** Starts a node that is down, unless it is being removed from the ring. */
  #start(node: number, next: () => void = () => {}): void {
    const { ring, copies } = this.#checks;
    const machine = ring.at(node);
    if (machine.state !== 'down' || copies.doomed.has(node)) return;
    const starting = ring.start(node);
    this.#clients.onConnectivityChange();
    starting.then(
      () => {
        this.#clients.onConnectivityChange();
        next();
      },
      (error: unknown) => this.#checks.reportViolation('fault', `start of n${node + 1}: ${error}`),
    );
  }

  /** Keeps trying to start a node, which may fail to start or still be stopping. */
  #keepUp(node: number): void {
    const { ring } = this.#checks;
    if (ring.at(node).isUp || !ring.isPresent(node)) return;
    this.#start(node);
    ring.time.timers().after(restartRetryMs, () => this.#keepUp(node));
  }

  #cut(nodes: readonly number[], others: readonly number[], oneWay: boolean): () => void {
    const { ring } = this.#checks;
    const links = nodes.flatMap((a) => others.map((b) => [a, b] as const));
    const all = oneWay ? links : [...links, ...links.map(([a, b]) => [b, a] as const)];
    const count = ([a, b]: readonly [number, number], by: number): number => {
      const name = `${a} ${b}`;
      const cuts = (this.#cuts.get(name) ?? 0) + by;
      this.#cuts.set(name, cuts);
      return cuts;
    };
    for (const [a, b] of all) if (count([a, b], 1) === 1) ring.cut(a, b);
    return () => {
      for (const [a, b] of all) if (count([a, b], -1) === 0) ring.heal(a, b);
    };
  }
}
