/**
 * Reads a key in strict mode. A quorum read is linearizable, except that it may find the key expired
 * while an open proposal extends its life. Such a read is repeated after an empty ordered write,
 * which completes or supersedes all earlier proposals (rule: ordered expiry).
 */

import { hasCode, RedisError } from '../../base/errors.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import type { Record } from '../../model/causal/record.ts';
import { haveSameWinner, winningSibling } from '../../model/causal/visibility.ts';
import type { Update, VisibleValue } from '../../model/strings/update.ts';
import { noExpireCondition } from '../../model/strings/update.ts';
import type { DigestReadDeps } from './digest-reads.ts';
import { visibleBySlowestClock } from './digest-reads.ts';

/** NX and XX exclude each other, so this changes nothing. */
export const emptyUpdate: Update = {
  kind: 'expire',
  expireAtMs: 1,
  condition: { ...noExpireCondition, nx: true, xx: true },
};

export async function readStrictly(
  deps: DigestReadDeps,
  read: () => MaybePromise<Record>,
  writeNothing: () => MaybePromise<unknown>,
): Promise<VisibleValue | undefined> {
  let fenced: Record | undefined;
  for (;;) {
    const record = await read();
    const value = await deps.expiries.confirmValue(visibleBySlowestClock(deps, record));
    if (value !== undefined || !winningSibling(record.siblings)?.expireAtMs) return value;
    if (fenced !== undefined && haveSameWinner(fenced, record)) return undefined;
    try {
      await writeNothing();
    } catch (error) {
      throw hasCode(error, 'uncertain')
        ? new RedisError('CLUSTERDOWN no majority has confirmed that the key has expired')
        : error;
    }
    fenced = record;
  }
}
