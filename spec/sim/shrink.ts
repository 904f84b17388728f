/**
 * Shrinks a failing plan by removing faults and operations for as long as it still violates the
 * same invariant (ddmin: Zeller and Hildebrandt, "Simplifying and isolating failure-inducing
 * input", 2002). The result is printed with one column per node.
 */
import { noChaos } from './chaos-transport.ts';
import { machineCount } from './plan.ts';
import type { SimPlan } from './plan-types.ts';
import { type SimOutcome, simulate } from './simulate.ts';
import type { Operation } from './workload.ts';

const maxRuns = 1500;
const columnWidth = 24;

export interface ShrinkResult<P> {
  readonly plan: P;
  readonly runs: number;
}

/** The lists in a plan from which items can be removed. */
interface ShrinkablePlan {
  readonly actions: readonly unknown[];
  readonly operations: readonly unknown[];
}

interface ShrinkStrategy<P> {
  run(plan: P): Promise<Pick<SimOutcome, 'failures'>>;
  /** Transformations that make a plan easier to understand. */
  readonly simplifications: readonly ((plan: P) => P)[];
  /**
   * Returns the plan, followed by equally small variants that may fail where it happens to pass.
   */
  readonly variants?: (plan: P) => readonly P[];
}

/** Returns the smallest plan that fails in the same way, or undefined if the plan passes. */
export function shrink(
  plan: SimPlan,
  run: ShrinkStrategy<SimPlan>['run'] = simulate,
): Promise<ShrinkResult<SimPlan> | undefined> {
  return shrinkBy(plan, { run, simplifications });
}

/** Like `shrink`, for any type of plan. */
export async function shrinkBy<P extends ShrinkablePlan>(
  plan: P,
  strategy: ShrinkStrategy<P>,
): Promise<ShrinkResult<P> | undefined> {
  const { failures } = await strategy.run(plan);
  if (failures.length === 0) return undefined;
  const shrinker = new Shrinker(plan, strategy, invariantOf(failures));
  await shrinker.run();
  return shrinker;
}

/**
 * Each removes a feature that may be irrelevant: message faults, clock skew or trailing idle time.
 */
const simplifications: readonly ((plan: SimPlan) => SimPlan)[] = [
  (plan) => ({ ...plan, chaos: noChaos }),
  (plan) => {
    const zeros = Array.from({ length: machineCount(plan) }, () => 0);
    return { ...plan, offsetsMs: zeros, drifts: zeros };
  },
  (plan) => {
    const last = Math.max(0, ...plan.operations.map(({ atMs }) => atMs));
    return { ...plan, durationMs: Math.min(plan.durationMs, last + 500) };
  },
];

function invariantOf([first]: readonly string[]): string | undefined {
  return first?.split(':')[0];
}

class Shrinker<P extends ShrinkablePlan> implements ShrinkResult<P> {
  plan: P;
  runs = 1;
  readonly #strategy: ShrinkStrategy<P>;
  readonly #invariant: string | undefined;

  constructor(plan: P, strategy: ShrinkStrategy<P>, invariant: string | undefined) {
    this.plan = plan;
    this.#strategy = strategy;
    this.#invariant = invariant;
  }

  async run(): Promise<void> {
    for (let before = ''; before !== sizeOf(this.plan) && this.runs < maxRuns;) {
      before = sizeOf(this.plan);
      await this.#minimise(
        () => this.plan.actions,
        (actions) => ({ ...this.plan, actions }),
      );
      await this.#minimise(
        () => this.plan.operations,
        (operations) => ({ ...this.plan, operations }),
      );
      for (const simplify of this.#strategy.simplifications) await this.#try(simplify(this.plan));
    }
  }

  /** Removes ever smaller slices of a list, as long as the run still fails in the same way. */
  async #minimise(
    list: () => readonly unknown[],
    planWith: (items: readonly unknown[]) => P,
  ): Promise<void> {
    for (let parts = 1; list().length > 0 && this.runs < maxRuns;) {
      const size = Math.ceil(list().length / parts);
      let found = false;
      for (let at = 0; at < list().length && this.runs < maxRuns;) {
        const rest = [...list().slice(0, at), ...list().slice(at + size)];
        if (await this.#try(planWith(rest))) found = true;
        else at += size;
      }
      if (size === 1 && !found) return;
      if (!found) parts = Math.min(list().length, parts * 2);
    }
  }

  async #try(plan: P): Promise<boolean> {
    for (const variant of this.#strategy.variants?.(plan) ?? [plan]) {
      this.runs += 1;
      const { failures } = await this.#strategy.run(variant);
      if (invariantOf(failures) !== this.#invariant) continue;
      this.plan = variant;
      return true;
    }
    return false;
  }
}

function sizeOf({ operations, actions }: ShrinkablePlan): string {
  return `${operations.length} ${actions.length}`;
}

interface Row {
  readonly atMs: number;
  readonly nodes: readonly number[];
  readonly text: string;
}

/** Formats a plan as a table in time order, with each event in the column of its node. */
export function formatPlanTable(plan: SimPlan): string {
  const { operations, actions } = plan;
  const rows: Row[] = [
    ...operations.map(operationRow),
    ...actions.map(({ atMs, forMs, fault }) => {
      const { kind, nodes: affected, ...more } = fault;
      const details = Object.entries(more).map(([name, value]) => `${name}=${value}`);
      return {
        atMs,
        nodes: affected,
        text: [kind.toUpperCase(), `${forMs}ms`, ...details].join(' '),
      };
    }),
  ].sort((a, b) => a.atMs - b.atMs);
  const columns = [...Array(machineCount(plan)).keys()];
  const line = (time: string, cells: readonly string[]): string =>
    `${time.padStart(8)}  ${cells.map((cell) => cell.padEnd(columnWidth)).join('')}`.trimEnd();
  return [
    line(
      'ms',
      columns.map((node) => `n${node + 1}`),
    ),
    ...rows.map(({ atMs, nodes: affected, text }) =>
      line(
        String(atMs),
        columns.map((node) => (affected.includes(node) ? text : '')),
      ),
    ),
  ].join('\n');
}

function operationRow(operation: Operation): Row {
  const { id, atMs, client, node, kind, key, together } = operation;
  const how = together === 'exec' ? ' EXEC' : '';
  return { atMs, nodes: [node], text: `c${client} #${id} ${kind} ${key}${how}` };
}
