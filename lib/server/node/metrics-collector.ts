/** Collects the state of a running node for `/metrics`. */

import type { System } from '../../base/runtime/interfaces.ts';
import type { Dispatcher } from '../../commands/dispatch/dispatcher.ts';
import type { KeyCounts } from '../../commands/server/info.ts';
import type { Config } from '../config/config.ts';
import { LastKnown } from '../monitoring/last-known.ts';
import type { NodeSnapshot } from '../monitoring/snapshot.ts';
import type { Coordination } from './coordination.ts';

interface MetricsCollectorDeps {
  readonly system: System;
  readonly config: Config;
  readonly coordination: Coordination;
}

export function createMetricsCollector(
  { system, config, coordination }: MetricsCollectorDeps,
  dispatcher: Pick<Dispatcher, 'measure'>,
): () => Promise<NodeSnapshot> {
  const keyCounts = new LastKnown<readonly KeyCounts[]>(system.timers);
  return async () => {
    const { countKeys, ...measures } = await dispatcher.measure();
    const keyspace = (await keyCounts.refresh(countKeys)) ?? [];
    return {
      ...measures,
      members: coordination.ring().members,
      keyspace,
      regions: coordination.regions?.report(),
      hintQuotaBytes: config.number('hint-quota-bytes'),
      cacheLimitBytes: config.number('cache-bytes'),
    };
  };
}
