/**
 * Keys and values that come in are borrowed for the call: the buffer behind them is used again in
 * the next turn. A write that is not done with them when the call returns copies them once, where
 * it comes in: for clients in the implementations of `Coordinator`, for peers in `PeerService`.
 * Nothing behind those has to copy.
 */
import { copied, own } from '../../../base/bytes.ts';
import type { Update } from '../../../model/strings/update.ts';
import type { PutRequest } from './coordinator.ts';
import { readsNothing } from './update-core.ts';

export function ownUpdate(update: Update): Update {
  if (!('bytes' in update)) return update;
  const bytes = copied(update.bytes);
  return readsNothing(update)
    ? { kind: 'set', bytes, expireAtMs: update.expireAtMs }
    : { ...update, bytes };
}

export function ownRequest(request: PutRequest): PutRequest {
  const { value } = request;
  return { ...request, value: value === undefined ? undefined : own(value) };
}
