/** The parts of a node, made by `node.ts`. Functions and classes name those that they need. */

import type { AdmissionController } from '../../base/runtime/admission-controller.ts';
import type { LongWaits } from '../../base/runtime/long-waits.ts';
import type { System } from '../../base/runtime/ports.ts';
import type { Addresses } from '../../cluster/membership/addresses.ts';
import type { Founding } from '../../cluster/membership/founding.ts';
import type { Keeper } from '../../cluster/membership/keeper.ts';
import type { RingClock } from '../../cluster/membership/ring-clock.ts';
import type { Topology } from '../../cluster/membership/topology.ts';
import type { PubSub } from '../../cluster/pubsub/pubsub.ts';
import type { Transport } from '../../cluster/transport/transport.ts';
import type { KeptNames } from '../../commands/script-cache/function-cache.ts';
import type { StampClock } from '../../model/causal/stamp-clock.ts';
import type { HashTrees } from '../../replication/antientropy/hash-trees.ts';
import type { OperationCounts } from '../../replication/coordinator/common/operation-counts.ts';
import type { Store } from '../../storage/engine/store.ts';
import type { HintStore } from '../../storage/replica/hint-store.ts';
import type { Replica } from '../../storage/replica/replica.ts';
import type { SlotCounts } from '../../storage/replica/rows/slot-counts.ts';
import type { Scanner } from '../../storage/replica/scanner.ts';
import type { Sweeper } from '../../storage/replica/sweeper.ts';
import type { Config } from '../config/config.ts';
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
