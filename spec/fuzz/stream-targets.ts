/** Fuzz targets for the stored elements of a stream. */

import { CodecError } from '../../lib/base/byte-reader.ts';
import { fromMapKey, mapKey } from '../../lib/base/bytes.ts';
import { RedisError } from '../../lib/base/errors.ts';
import type { DeliveryHistory } from '../../lib/commands/stream/delivery-history.ts';
import {
  decodeEntryOrigin,
  decodeGroupState,
  decodeStreamEntry,
  encodeGroupState,
  encodeStreamEntry,
} from '../../lib/commands/stream/stream-format.ts';
import { createStreamId } from '../../lib/commands/stream/stream-id.ts';
import { codecTarget, type FuzzTarget } from './target.ts';

const after = createStreamId(1n, 2n);
const last = createStreamId(3n, 4n);
const fields: readonly Buffer[] = [Buffer.from('field'), Buffer.from('value')];

const historyOf = (count: number): DeliveryHistory => ({
  startId: after,
  ranges: Array.from({ length: count }, (_, writer) => ({ writer, after, last })),
});

export const streamElementTargets: readonly FuzzTarget[] = [
  codecTarget('stream delivery history', {
    values: [undefined, historyOf(1), historyOf(3)],
    write: (history) =>
      fromMapKey(encodeGroupState({ lastId: last, entriesRead: 1, ...(history && { history }) })),
    read: (bytes) => decodeGroupState(mapKey(bytes)).history,
    sized: historyOf,
    errors: [RedisError],
  }),
  codecTarget('stream entry', {
    values: [
      { fields, origin: undefined },
      { fields, origin: { writer: 300, after } },
    ],
    write: (entry) => fromMapKey(encodeStreamEntry(last, entry.fields, entry.origin)),
    read: (bytes) => ({
      fields: decodeStreamEntry(mapKey(bytes)),
      origin: decodeEntryOrigin(mapKey(bytes)),
    }),
    errors: [RedisError, CodecError],
  }),
];
