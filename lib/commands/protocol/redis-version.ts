/**
 * The `redis-version` directive. Clients use the announced version for feature detection, and a few
 * replies differ between the versions. Every command is available under both.
 */
import { type RedisVersion, redis70, redis74 } from '../../redis/version.ts';

interface HasSettings {
  readonly settings: { text(name: string): string };
}

export function isRedis74({ settings }: HasSettings): boolean {
  return settings.text('redis-version') === '7.4';
}

export function redisVersionOf(deps: HasSettings): RedisVersion {
  return isRedis74(deps) ? redis74 : redis70;
}
