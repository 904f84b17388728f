/** The structure of a simulation plan and the faults that it can schedule. */
import type { MessageFaultRates } from './chaos-transport.ts';
import type { ClientSettings, Operation } from './workload.ts';

export const diskDamageKinds = [
  'wipe',
  'lost-record',
  'bit-flip',
  'lost-batch',
  'torn-tail',
] as const;
export type DiskDamageKind = (typeof diskDamageKinds)[number];

export type RingChange =
  /** A new machine starts with an empty disk and joins through the nodes in `seeds`. */
  | { readonly kind: 'join'; readonly nodes: readonly number[]; readonly seeds: readonly number[] }
  /** Each node in `nodes` is simultaneously asked to set a different weight for `target`. */
  | {
      readonly kind: 'weigh';
      readonly nodes: readonly number[];
      readonly target: number;
      readonly weights: readonly number[];
    }
  | { readonly kind: 'leave'; readonly nodes: readonly number[]; readonly at: number }
  /**
   * The machine dies, is removed through node `at` once it is marked down, and restarts at the end.
   * With `amid`, it dies during the next layout change, which then waits for it. With `heir`, that
   * empty machine is started as its replacement.
   */
  | {
      readonly kind: 'remove';
      readonly nodes: readonly number[];
      readonly at: number;
      readonly amid: boolean;
      readonly heir?: number;
    }
  /**
   * A copy of the node's disk, taken live or after a clean stop, is started on another machine
   * while the original runs. At the end the clone is removed and the original is restarted.
   */
  | { readonly kind: 'clone'; readonly nodes: readonly number[]; readonly stopped: boolean }
  /** A foreign node that is configured with this ring's seeds. */
  | {
      readonly kind: 'stranger';
      readonly nodes: readonly number[];
      /** Whether the node already belongs to another ring or has a different `cluster-name`. */
      readonly of: 'ring' | 'name';
    };

/** A machine, disk or network fault. */
export type InfrastructureFault =
  | { readonly kind: 'crash' | 'stop' | 'pause'; readonly nodes: readonly number[] }
  /** A clean restart, followed shortly by a crash. */
  | { readonly kind: 'relapse'; readonly nodes: readonly number[]; readonly afterMs: number }
  | { readonly kind: 'power'; readonly nodes: readonly number[] }
  /** Cuts the links from `nodes` to `others`, and the reverse links unless `oneWay` is set. */
  | {
      readonly kind: 'cut';
      readonly nodes: readonly number[];
      readonly others: readonly number[];
      readonly oneWay: boolean;
    }
  | {
      readonly kind: 'reset';
      readonly nodes: readonly number[];
      readonly others: readonly number[];
    }
  | { readonly kind: 'clock'; readonly nodes: readonly number[]; readonly byMs: number }
  | { readonly kind: 'slow-disk'; readonly nodes: readonly number[]; readonly factor: number }
  | {
      readonly kind: 'failing-disk';
      readonly nodes: readonly number[];
      readonly outcome: 'keep' | 'lose';
    }
  /**
   * Takes a backup, either live or after a clean stop. When the fault ends, the process is killed
   * and its disk is replaced with the backup.
   */
  | { readonly kind: 'restore'; readonly nodes: readonly number[]; readonly stopped: boolean }
  /** The next `count` disk reads fail. */
  | { readonly kind: 'failing-reads'; readonly nodes: readonly number[]; readonly count: number }
  | { readonly kind: 'full-disk'; readonly nodes: readonly number[]; readonly roomBytes: number }
  /**
   * Kills the process and damages its disk (disk-faults.ts). The node loses all records, one
   * record, one recent batch or the tail of its log, or has one bit flipped.
   */
  | { readonly kind: DiskDamageKind; readonly nodes: readonly number[] };

export type Fault = InfrastructureFault | RingChange;
export type InfrastructureFaultKind = InfrastructureFault['kind'];

export interface ScheduledFault {
  readonly atMs: number;
  /** Time until the fault is reverted. */
  readonly forMs: number;
  readonly fault: Fault;
}

export interface SimPlan {
  readonly seed: number;
  /** Number of initial members. `join` actions add more. */
  readonly nodes: number;
  readonly partitions: number;
  readonly quorum: readonly [n: number, r: number, w: number];
  /** If true, R and W are configured through `quorum-db`. */
  readonly quorumByDb: boolean;
  readonly strict: boolean;
  readonly siblingLimit: number;
  readonly appendfsync: 'always' | 'everysec';
  readonly timeoutMs: number;
  readonly offsetsMs: readonly number[];
  readonly drifts: readonly number[];
  readonly chaos: MessageFaultRates;
  readonly durationMs: number;
  /** Number of keys that are written to all owners before the run and never modified. */
  readonly coldKeys: number;
  /** Settings by client index. Clients without an entry use the defaults. */
  readonly clients: readonly ClientSettings[];
  readonly operations: readonly Operation[];
  readonly actions: readonly ScheduledFault[];
}
