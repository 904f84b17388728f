/**
 * All commands that this server supports. To add a command, add an entry to the array for its
 * group.
 */

import { aclCommands } from '../acl/acl-commands.ts';
import { clusterCommands } from '../cluster/cluster.ts';
import { clientCommands } from '../connection/client-commands.ts';
import { connectionCommands } from '../connection/connection-commands.ts';
import type { Command } from '../core/command.ts';
import { dumpCommands } from '../dump/dump-commands.ts';
import { piecewiseDumpCommand } from '../dump/piecewise-dump.ts';
import { piecewiseRestoreCommand } from '../dump/piecewise-restore.ts';
import { dynCommands } from '../dynamo/dyn.ts';
import { keyCommands } from '../generic/keys.ts';
import { geoCommands } from '../geo/geo.ts';
import { fieldExpiryCommands } from '../hash/field-expiry.ts';
import { hashCommands } from '../hash/hashes.ts';
import { hyperloglogCommands } from '../hyperloglog/hyperloglog.ts';
import { listCommands } from '../list/lists.ts';
import { isEmptyCommand } from '../load/dataset.ts';
import { loadCommand } from '../load/loading.ts';
import { uploadCommand } from '../load/uploads.ts';
import { pubsubCommands } from '../pubsub/pubsub-commands.ts';
import { replicaOfCommands } from '../replicaof/replicaof.ts';
import { savingCommands } from '../save/saving.ts';
import { shutdownCommand } from '../save/shutdown.ts';
import { syncCommands } from '../save/sync.ts';
import { functionCommands } from '../scripting/functions.ts';
import { scriptCommands } from '../scripting/scripts.ts';
import { commandCommands } from '../server/command-info.ts';
import { configCommands } from '../server/config-commands.ts';
import { diagnosticCommands } from '../server/diagnostic-commands.ts';
import { serverCommands } from '../server/server-commands.ts';
import { setCommands } from '../set/sets.ts';
import { sortCommands } from '../sort/sort.ts';
import { sortedSetCommands } from '../sorted-set/sorted-sets.ts';
import { streamCommands } from '../stream/streams.ts';
import { bitmapCommands } from '../string/bitmap-commands.ts';
import { stringCommands } from '../string/strings.ts';
import { transactionCommands } from '../transactions/transactions.ts';

export const commandTable: readonly Command[] = [
  ...connectionCommands,
  ...clientCommands,
  ...stringCommands,
  ...bitmapCommands,
  ...hyperloglogCommands,
  ...hashCommands,
  ...fieldExpiryCommands,
  ...listCommands,
  ...setCommands,
  ...sortedSetCommands,
  ...geoCommands,
  ...streamCommands,
  ...keyCommands,
  ...dumpCommands,
  ...sortCommands,
  ...transactionCommands,
  ...pubsubCommands,
  ...scriptCommands,
  ...functionCommands,
  ...serverCommands,
  ...replicaOfCommands,
  ...savingCommands,
  ...syncCommands,
  shutdownCommand,
  ...diagnosticCommands,
  ...clusterCommands,
  ...configCommands,
  ...aclCommands,
  ...commandCommands,
  ...dynCommands,
  loadCommand,
  uploadCommand,
  piecewiseDumpCommand,
  piecewiseRestoreCommand,
  isEmptyCommand,
];
