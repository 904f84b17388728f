/** Fuzz targets for the messages about blocked clients. */

import { CodecError } from '../../lib/base/byte-reader.ts';
import { StoreError } from '../../lib/base/errors.ts';
import {
  decodeWaitJoin,
  decodeWaitLeave,
  decodeWakeup,
  decodeWakeupReply,
  encodeWaitJoin,
  encodeWaitLeave,
  encodeWakeup,
  encodeWakeupReply,
} from '../../lib/replication/blocking/wait-messages.ts';
import {
  sampleJoins,
  sampleWakeupReplies,
  sampleWakeups,
} from '../replication/blocking/wait-samples.ts';
import { generateArray } from './samples.ts';
import { codecTarget, type FuzzTarget } from './target.ts';

/** A storage key in a message may also be corrupt. */
const errors = [CodecError, StoreError];

export const waitTargets: readonly FuzzTarget[] = [
  {
    name: 'wait registration',
    corpus: sampleJoins.map(encodeWaitJoin),
    errors,
    read: decodeWaitJoin,
  },
  codecTarget('wakeup', { values: sampleWakeups, write: encodeWakeup, read: decodeWakeup, errors }),
  codecTarget('wakeup reply', {
    values: sampleWakeupReplies,
    write: encodeWakeupReply,
    read: decodeWakeupReply,
    sized: (count) => generateArray(count, (at) => at),
  }),
  {
    name: 'wait cancellation',
    corpus: sampleJoins.map(({ number, recordKey }) => encodeWaitLeave(number, recordKey)),
    errors,
    read: decodeWaitLeave,
  },
];
