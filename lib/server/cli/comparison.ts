/**
 * Compares the keys of one database while the source may be taking writes. A key is equal once the
 * ring shows a state that the source had at this or the previous reading. Any other key is reread
 * for a settling period before it is reported.
 */

import { forEachConcurrently } from '../../base/runtime/for-each-concurrently.ts';
import type { Fingerprint, FingerprintReader } from './fingerprint.ts';

export const ignorableKinds = ['expiry', 'consumers', 'deliveries'] as const;
export type IgnorableKind = (typeof ignorableKinds)[number];
type MismatchKind = 'missing' | 'extra' | 'type' | 'value' | 'groups' | IgnorableKind;

export interface Finding {
  readonly key: Buffer;
  /** `changing` means that the key changed on both sides too often to be compared. */
  readonly kind: MismatchKind | 'changing';
  readonly source: Fingerprint;
  readonly ring: Fingerprint;
}

export interface ComparisonDeps {
  readonly source: Pick<FingerprintReader, 'read'>;
  readonly ring: Pick<FingerprintReader, 'read'>;
  readonly settleMs: number;
  readonly ignored: readonly IgnorableKind[];
  nowMs(): number;
  /** Waits at least `ms`, and until the ring has had the chance to apply the source's writes. */
  pause(ms: number, suspects: number): Promise<void>;
  report(finding: Finding): void;
}

interface Suspect extends Finding {
  readonly sourceChangedAtMs: number;
  readonly hasRingChanged: boolean;
}

const keysInFlight = 500;
/** Once there are this many suspects, the scan waits until they are settled. */
const maxSuspects = 10_000;
const minRounds = 3;
const roundPauseMs = 200;

export class Comparison {
  readonly #deps: ComparisonDeps;
  /** Indexed by the key's bytes as Latin-1. */
  readonly #suspects = new Map<string, Suspect>();

  constructor(deps: ComparisonDeps) {
    this.#deps = deps;
  }

  async check(keys: readonly Buffer[]): Promise<void> {
    await forEachConcurrently(keys, keysInFlight, (key) => this.#compare(key));
    if (this.#suspects.size >= maxSuspects) await this.settle();
  }

  /** Rechecks the suspects, and reports those that never match. */
  async settle(): Promise<void> {
    const { settleMs, nowMs, pause, report } = this.#deps;
    const suspects = this.#suspects;
    const startMs = nowMs();
    for (let round = 0; settleMs > 0 && suspects.size > 0; round += 1) {
      if (round >= minRounds && nowMs() - startMs >= settleMs) break;
      await pause(Math.min(roundPauseMs, settleMs), suspects.size);
      await forEachConcurrently([...suspects.values()], keysInFlight, ({ key }) =>
        this.#compare(key),
      );
    }
    const halfwayMs = (startMs + nowMs()) / 2;
    for (const suspect of suspects.values()) {
      const isChanging = suspect.sourceChangedAtMs > halfwayMs && suspect.hasRingChanged;
      report(isChanging ? { ...suspect, kind: 'changing' } : suspect);
    }
    suspects.clear();
  }

  async #compare(key: Buffer): Promise<void> {
    const source = await this.#deps.source.read(key);
    const ring = await this.#deps.ring.read(key, source.type);
    const name = key.toString('latin1');
    const before = this.#suspects.get(name);
    const kind = this.#mismatch(source, ring);
    if (kind === undefined || (before !== undefined && !this.#mismatch(before.source, ring))) {
      this.#suspects.delete(name);
      return;
    }
    const hasSourceChanged = before !== undefined && this.#mismatch(before.source, source);
    this.#suspects.set(name, {
      // A key from a reply would keep the whole socket buffer alive.
      ...{ key: before?.key ?? Buffer.from(key), kind, source, ring },
      sourceChangedAtMs: hasSourceChanged ? this.#deps.nowMs() : (before?.sourceChangedAtMs ?? 0),
      hasRingChanged:
        before !== undefined &&
        (before.hasRingChanged || this.#mismatch(before.ring, ring) !== undefined),
    });
  }

  #mismatch(source: Fingerprint, ring: Fingerprint): MismatchKind | undefined {
    if (source.type !== ring.type) {
      return ring.type === 'none' ? 'missing' : source.type === 'none' ? 'extra' : 'type';
    }
    if (source.value !== ring.value) return 'value';
    if (source.groups !== ring.groups) return 'groups';
    const differs = {
      expiry: source.expiry[0] > ring.expiry[1] || ring.expiry[0] > source.expiry[1],
      consumers: source.consumers !== ring.consumers,
      deliveries: source.deliveries !== ring.deliveries,
    };
    return ignorableKinds.find((kind) => differs[kind] && !this.#deps.ignored.includes(kind));
  }
}
