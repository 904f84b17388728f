/** Decides whether an import may end, and what its record then says (rule: complete import). */

import { RedisError } from '../../base/errors.ts';
import { formatHumanSize } from '../../base/units.ts';
import type { EndMode, MemberSize } from '../../commands/core/deps.ts';
import type { ImportProgress, ImportRecord } from '../../commands/replicaof/import-state.ts';

/** A reason why ending the import now could lose data. */
export interface Risk {
  readonly text: string;
  /** True if nothing is lost provided that the source has stopped for good. */
  readonly isUnreachableSource?: boolean;
}

/** Returns the risks that any member can tell from the record and the importer's progress. */
export function risksOfProgress(record: ImportRecord, progress: ImportProgress): readonly Risk[] {
  if (record.failure !== '') return [{ text: `the import has failed: ${record.failure}` }];
  if (progress.status === 'streaming') return [];
  if (progress.status !== 'connecting' || progress.replicationId === '')
    return [{ text: 'the snapshot has not been loaded' }];
  const reason = progress.error === '' ? '' : ` (${progress.error})`;
  const text = `the link to the source is down${reason}, so the ring may lack its latest writes`;
  return [{ text, isUnreachableSource: true }];
}

/** `maxmemory` is suspended during the import, and applies again as soon as it ends. */
export function risksOfSizes(sizes: readonly MemberSize[]): readonly Risk[] {
  const size = fullestMember(sizes);
  if (size === undefined || size.limitBytes === 0 || size.usedBytes <= size.limitBytes) return [];
  const [used, limit] = [size.usedBytes, size.limitBytes].map(formatHumanSize);
  const effect = size.evicts ? 'evict keys' : 'refuse writes';
  return [
    {
      text: `${size.name} holds ${used}, more than its maxmemory of ${limit}, and would ${effect}`,
    },
  ];
}

/** Returns the member that is closest to its limit, or the largest one if none has a limit. */
export function fullestMember(sizes: readonly MemberSize[]): MemberSize | undefined {
  const shareOf = ({ usedBytes, limitBytes }: MemberSize): number =>
    limitBytes === 0 ? -1 : usedBytes / limitBytes;
  return sizes.toSorted((a, b) => shareOf(b) - shareOf(a) || b.usedBytes - a.usedBytes)[0];
}

/** Throws unless `mode` accepts all the risks. Returns what the record must say about them. */
export function acceptRisks(
  risks: readonly Risk[],
  mode: EndMode,
): Partial<Pick<ImportRecord, 'failure' | 'caveat'>> {
  if (risks.length === 0) return {};
  const causes = [...new Set(risks.map(({ text }) => text))].join('; ');
  const isOnlySource = risks.every(({ isUnreachableSource }) => isUnreachableSource === true);
  if (mode === 'force') return { failure: `the import was ended with FORCE although ${causes}` };
  if (mode === 'source-stopped' && isOnlySource)
    return {
      caveat: 'the import was ended with SOURCESTOPPED, without a check against the source',
    };
  const override = isOnlySource
    ? 'SOURCESTOPPED if the source was shut down after the ring had caught up'
    : 'FORCE to end it regardless';
  throw new RedisError(
    `ERR the import was not ended: ${causes}. Remove the cause, or use DYN.REPLICAOF NO ONE ${override}`,
  );
}
