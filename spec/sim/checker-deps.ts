/** The inputs of every checker: the record of a started operation and the simulated ring. */
import type { VersionVector } from '../../lib/model/causal/version-vector.ts';
import type { Layout } from '../../lib/model/ring/layout.ts';
import type { LayoutTracker } from './layout-tracker.ts';
import type { WriteLedger } from './ledger.ts';
import type { ReplicaInspector } from './replica-inspector.ts';
import type { OperationState } from './requests.ts';
import type { SimConnection } from './sim-connection.ts';
import type { SimRing } from './sim-ring.ts';
import type { Operation } from './workload.ts';

export interface TrackedOperation {
  readonly operation: Operation;
  state: OperationState;
  /** The node that is serving the operation. It changes between the pages of a scan. */
  node: number;
  readonly connection: SimConnection;
  /** The read and write quorums of the connection. */
  readonly r: number;
  readonly w: number;
  /** The lowest replication factor during the operation, which caps R and W. */
  n: number;
  readonly tracks: boolean;
  readonly context: string;
  /** For DYN.DEL, the versions that it deletes. */
  readonly removal: VersionVector;
  /** The layouts that each host used when the operation started, if a change was in progress. */
  readonly tables: ReadonlyMap<string, readonly Layout[]> | undefined;
  readonly startedAtMs: number;
  endedAtMs: number;
  reply: unknown;
  /** Nodes that were reachable at some point during the operation. */
  readonly reachable: Set<number>;
  /** Nodes that held hints for the key when the operation started. */
  readonly hintHolders: readonly number[];
  /** Nodes that lost data during the operation, and so may have held its write. */
  readonly nodesWithDataLoss: Set<number>;
  /** True if a fault, such as a pause, excuses a late reply. */
  isStalled: boolean;
}

export interface CheckerDeps {
  readonly ring: SimRing;
  readonly ledger: WriteLedger;
  readonly copies: ReplicaInspector;
  readonly layouts: LayoutTracker;
  /** Returns the time at which the last fault ended, or Infinity while a fault is active. */
  faultFreeSinceMs(): number;
  reportViolation(invariant: string, text: string): void;
  /** Records that the run reached a rare state, for coverage. */
  mark(name: string): void;
}
