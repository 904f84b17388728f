/**
 * Incoming keys and values are borrowed: their buffer is reused in the next tick. A write that has
 * not executed when its call returns copies them.
 */

import { ownedCopy, pooledCopy } from '../../base/bytes.ts';
import type { Update } from '../../model/strings/update.ts';
import type { PutRequest } from './coordinator.ts';
import { isBlindSet } from './update-core.ts';

export function copyUpdate(update: Update): Update {
  if (!('bytes' in update)) return update;
  const bytes = pooledCopy(update.bytes);
  return isBlindSet(update)
    ? { kind: 'set', bytes, expireAtMs: update.expireAtMs }
    : { ...update, bytes };
}

export function copyPutRequest(request: PutRequest): PutRequest {
  const { value } = request;
  return { ...request, value: value === undefined ? undefined : ownedCopy(value) };
}
