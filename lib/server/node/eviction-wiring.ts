/** Creates the node's `maxmemory` limit from its directives, and lets it delete keys as a client would. */

import { formatHumanSize } from '../../base/units.ts';
import type { RingView } from '../../cluster/leadership/ring-view.ts';
import type { CommandContext } from '../../commands/core/command.ts';
import { updateKey } from '../../commands/keyspace/access.ts';
import { keyEvents } from '../../commands/notifications/notifier.ts';
import { noExpireCondition, type Update } from '../../model/strings/update.ts';
import type { MemoryLimit } from '../../replication/eviction/memory-limit.ts';
import { parsePolicy } from '../../replication/eviction/policy.ts';
import { quorumPolicy } from '../../replication/operations/quorum-policy.ts';
import type { Config } from '../config/config.ts';

const deletion: Update = { kind: 'delete' };
/** The coordinator evaluates the condition, so a key that has just lost its TTL is kept. */
const deletionIfVolatile: Update = {
  kind: 'expire',
  expireAtMs: 1,
  condition: { ...noExpireCondition, xx: true },
};

interface Components {
  readonly memory: MemoryLimit;
  readonly config: Config;
  readonly coordination: { readonly members: RingView };
}

/** `call` must be a background context. */
export function startMemoryLimit(
  { memory: limit, config, coordination: { members: ring } }: Components,
  call: CommandContext,
): void {
  // Like DEL, a plain eviction continues without a quorum.
  const sloppy = { ...call, policy: quorumPolicy(undefined, 'owner') };
  limit.evictor.evict = async ({ db, key, slot }, onlyWithTtl) => {
    const change = onlyWithTtl ? deletionIfVolatile : deletion;
    const context = onlyWithTtl ? call : sloppy;
    const { applied } = await updateKey(context, key, change, db, [keyEvents.evicted]);
    call.session.written = undefined;
    if (applied) limit.record(db, key, 'delete');
    else await call.coordinator.read(db, key, { r: ring.countUp(ring.ownersOf(slot)) });
    return applied;
  };
  const configure = (): void =>
    limit.configure({
      ...parsePolicy(config.text('maxmemory-policy')),
      limitBytes: config.number('maxmemory'),
      samples: config.number('maxmemory-samples'),
      logFactor: config.number('lfu-log-factor'),
      decayMs: config.number('lfu-decay-time') * 60_000,
    });
  for (const name of [
    'maxmemory',
    'maxmemory-policy',
    'maxmemory-samples',
    'lfu-log-factor',
    'lfu-decay-time',
  ])
    config.onChange(name, configure);
  const explain = (): void => explainLimit(config, call);
  for (const name of ['maxmemory', 'maxmemory-policy']) config.onChange(name, explain);
  explain();
  configure();
}

function explainLimit(config: Config, { deps }: CommandContext): void {
  if (config.number('maxmemory') === 0) return;
  const policy = config.text('maxmemory-policy');
  const effect =
    policy === 'noeviction'
      ? 'writes are refused'
      : `keys are deleted from the whole ring (${policy})`;
  const [limit, cache] = ['maxmemory', 'cache-bytes'].map((name) =>
    formatHumanSize(config.number(name)),
  );
  deps.system.log.warning(
    `maxmemory limits the data that this node stores on disk to ${limit}; beyond it, ${effect}. ` +
      `It does not limit RAM: cache-bytes (${cache}) does, and never deletes data`,
  );
}
