/** Counts the findings of `verify` and formats its result. */

import { countOf } from '../../base/units.ts';
import { quoteArgument } from '../../commands/diagnostics/request-format.ts';
import type { Finding } from './comparison.ts';
import type { Fingerprint } from './fingerprint.ts';
import type { ToolResult } from './tool.ts';

interface ListedKey {
  readonly db: number;
  readonly key: Buffer;
  readonly kind: Finding['kind'];
  readonly detail: string;
}

/** Further keys that change too often are only counted. */
const maxListedChanging = 20;

const descriptions: { readonly [Kind in Finding['kind']]: (finding: Finding) => string } = {
  missing: () => 'missing from the ring',
  extra: () => 'only in the ring',
  type: ({ source, ring }) => `a ${source.type} in the source, a ${ring.type} in the ring`,
  value: ({ source }) => `the ${source.type} has different contents`,
  groups: () => 'the consumer groups or their pending entries differ',
  consumers: () =>
    'the groups have different idle consumers, which Redis does not always replicate (see --ignore)',
  deliveries: () => 'the pending entries have different delivery counts',
  expiry: ({ source, ring }) =>
    `${formatExpiry(source)} in the source, ${formatExpiry(ring)} in the ring`,
  changing: () => 'changes too often to be compared',
};

export class VerifyReport {
  sourceKeys = 0;
  ringKeys = 0;
  readonly #maxDifferences: number;
  readonly #differences: ListedKey[] = [];
  readonly #changing: ListedKey[] = [];
  #changingCount = 0;

  constructor(maxDifferences: number) {
    this.#maxDifferences = maxDifferences || Number.POSITIVE_INFINITY;
  }

  /** True if the comparison should stop. */
  get isFull(): boolean {
    return this.#differences.length >= this.#maxDifferences;
  }

  add(db: number, finding: Finding): void {
    const { key, kind } = finding;
    const listed = { db, key, kind, detail: descriptions[kind](finding) };
    if (kind === 'changing') {
      this.#changingCount += 1;
      if (this.#changing.length < maxListedChanging) this.#changing.push(listed);
    } else if (!this.isFull) this.#differences.push(listed);
  }

  toResult(databases: readonly number[]): ToolResult {
    const { sourceKeys, ringKeys, isFull } = this;
    const different = this.#differences.length;
    const changing = this.#changingCount;
    const status = different > 0 ? 'different' : changing > 0 ? 'inconclusive' : 'equal';
    const listed = [...this.#differences, ...this.#changing].sort(
      (a, b) => a.db - b.db || a.key.compare(b.key),
    );
    const summary = [
      `compared ${countOf(sourceKeys, 'key')} in ${countOf(databases.length, 'database')}`,
      different > 0 && `${isFull ? 'stopped after' : 'found'} ${countOf(different, 'difference')}`,
      changing > 0 && `${countOf(changing, 'key')} kept changing`,
    ];
    const findings = listed.map((one) => ({
      ...one,
      key: one.key.toString(),
      keyBase64: one.key.toString('base64'),
    }));
    return {
      json: {
        status,
        isComplete: !isFull,
        databases,
        sourceKeys,
        ringKeys,
        different,
        changing,
        findings,
      },
      lines: [
        ...listed.map(({ db, key, detail }) => `db${db} ${quoteArgument(key)}: ${detail}`),
        `${status}: ${summary.filter(Boolean).join('; ')}`,
      ],
      outcome: ({ equal: 'ok', different: 'failed', inconclusive: 'inconclusive' } as const)[
        status
      ],
    };
  }
}

function formatExpiry({ expiry: [atMs] }: Fingerprint): string {
  return atMs < 0 ? 'no expiry' : `expires ${new Date(atMs).toISOString()}`;
}
