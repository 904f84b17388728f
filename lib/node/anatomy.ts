/** The parts of a node, made by `node.ts`. Functions and classes name those that they need. */
import type { HashTrees } from '../antientropy/hash-trees.ts';
import type { StampClock } from '../causal/stamp-clock.ts';
import type { KeptNames } from '../commands/function-cache.ts';
import type { Config } from '../config/config.ts';
import type { OperationCounts } from '../coordinator/common/operation-counts.ts';
import type { Addresses } from '../membership/addresses.ts';
import type { Founding } from '../membership/founding.ts';
import type { Keeper } from '../membership/keeper.ts';
import type { RingClock } from '../membership/ring-clock.ts';
import type { Topology } from '../membership/topology.ts';
import type { PubSub } from '../pubsub/pubsub.ts';
import type { HintStore } from '../replica/hint-store.ts';
import type { Replica } from '../replica/replica.ts';
import type { SlotCounts } from '../replica/rows/slot-counts.ts';
import type { Scanner } from '../replica/scanner.ts';
import type { Sweeper } from '../replica/sweeper.ts';
import type { AdmissionController } from '../runtime/admission-controller.ts';
import type { LongWaits } from '../runtime/long-waits.ts';
import type { System } from '../runtime/ports.ts';
import type { Store } from '../storage/store.ts';
import type { Transport } from '../transport/transport.ts';
import type { Coordination } from './coordination.ts';
import type { Losses } from './losses.ts';
import type { Readiness } from './readiness.ts';

export interface Anatomy {
  /** Its clock is `ringClock`. */
  readonly system: System;
  readonly ringClock: RingClock;
  readonly config: Config;
  readonly transport: Transport;
  readonly store: Store;
  readonly losses: Losses;
  readonly libraryNames: KeptNames;
  /** Names writes. */
  readonly clock: StampClock;
  readonly background: AdmissionController;
  readonly longWaits: LongWaits;
  readonly trees: HashTrees;
  readonly replica: Replica;
  readonly hints: HintStore;
  readonly scanner: Scanner;
  readonly sweeper: Sweeper;
  /** Where the node shows itself as a Redis Cluster. */
  readonly slotCounts: SlotCounts | undefined;
  readonly counts: OperationCounts;
  readonly founding: Founding;
  readonly topology: Topology;
  readonly addresses: Addresses;
  readonly keeper: Keeper;
  readonly pubsub: PubSub;
  readonly coordination: Coordination;
  readonly readiness: Readiness;
}
