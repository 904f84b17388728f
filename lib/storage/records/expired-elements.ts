/**
 * The elements of an expired collection stay on disk until all owners agree to cover them, which they
 * cannot do while a member is down. To keep them out of `liveBytesCounter` meanwhile, a replica gives
 * their rows the state `shadowed`. The records do not change, so the elements are visible again if a
 * later expiry time arrives.
 */
import { isLiveState } from './counters.ts';
import { computeRecordStatus, type RecordStatus } from './record-state.ts';
import { isPackedRow, readRecord, readRecordStatus } from './stored-record.ts';

const shadowed: RecordStatus = { state: 'shadowed', dueAtMs: 0 };
/** The status of a tombstone that must outlast a pack. It has no entry in the cleanup index. */
export const pinnedTombstone: RecordStatus = { state: 'deleted', dueAtMs: 0 };
const releasedTombstone: RecordStatus = { state: 'deleted', dueAtMs: 1 };

export function isPinned({ state, dueAtMs }: RecordStatus): boolean {
  return state === pinnedTombstone.state && dueAtMs === pinnedTombstone.dueAtMs;
}

/** Returns the status that an element's row must get to match its key's row, unless it has it. */
export function statusUnderKey(meta: Buffer, element: Buffer): RecordStatus | undefined {
  const { state, dueAtMs } = readRecordStatus(element);
  if (state === 'deleted')
    return dueAtMs === 0 && !isPackedRow(meta) ? releasedTombstone : undefined;
  if (readRecordStatus(meta).state === 'expired') return isLiveState(state) ? shadowed : undefined;
  if (state !== 'shadowed') return undefined;
  // An element's record never expires by itself, so any time gives the same status.
  const status = computeRecordStatus(readRecord(element), 0);
  return isLiveState(status.state) ? status : undefined;
}
