/** Limits that give collections of a few elements deep trees, omitted values and frequent checkpoints. */
import type { Random } from '../../lib/base/runtime/interfaces.ts';
import { previewBytes } from '../../lib/model/collections/pages/ordering.ts';
import type { IndexLimits } from '../../lib/storage/replica/indexes/index-manager.ts';

export function tinyIndexLimits(random: Pick<Random, 'below'>): IndexLimits {
  return {
    maxSmallElements: random.below(4),
    maxBulkBytes: 400,
    maxSmallBytes: 200,
    maxPageEntries: 3 + random.below(8),
    maxPageBytes: 100 + random.below(400),
    maxInlineBytes: previewBytes,
    minJournalLength: 1 + random.below(10),
    eagerBytes: 0,
    eagerAfterMs: random.below(2) * 1000 - 1,
  };
}
