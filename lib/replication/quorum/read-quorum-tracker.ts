/**
 * Collects the responses to a quorum read (Dynamo 4.5, 5.2). A response contains a record or only
 * its version; records whose versions differ are fetched before the read completes. The records are
 * merged, and a member whose version differs from the result is stale. Only distinct nodes count
 * toward R, and a non-owner without a hint does not count (rule: corruption is not absence).
 */
import { sameBytes } from '../../base/bytes.ts';
import { mergeRecords, type Record } from '../../model/causal/record.ts';
import { haveSameWinner } from '../../model/causal/visibility.ts';

/**
 * Returns the smallest R with R + W > N (Dynamo 4.5). Any R owners then include a copy of each
 * acknowledged write. `w` may exceed `n`.
 */
export function overlappingR(n: number, w: number): number {
  return n - Math.min(w, n) + 1;
}

export interface ReplicaResponse {
  readonly member: number;
  readonly version: Buffer;
  readonly record: Record | undefined;
}

export type ReadQuorumState =
  | { readonly kind: 'waiting' }
  /** The full records must still be fetched from these members. */
  | { readonly kind: 'fetch'; readonly members: readonly number[] }
  | { readonly kind: 'reached'; readonly record: Record; readonly stale: readonly number[] };

export class ReadQuorumTracker {
  readonly needed: number;
  readonly #responses: ReplicaResponse[] = [];
  readonly #versionOf: (record: Record) => Buffer;

  constructor(needed: number, versionOf: (record: Record) => Buffer) {
    this.needed = needed;
    this.#versionOf = versionOf;
  }

  /** Number of responses that count toward R. */
  get responseCount(): number {
    return this.#responses.length;
  }

  /** Number of responses for which the full record is available. */
  get recordCount(): number {
    return this.#responses.filter((response) => this.#hasRecord(response)).length;
  }

  /** Members whose version is known but whose record is not. */
  get versionOnlyMembers(): readonly number[] {
    return this.#responses
      .filter((response) => !this.#hasRecord(response))
      .map(({ member }) => member);
  }

  has(member: number): boolean {
    return this.#responses.some((response) => response.member === member);
  }

  /** The version in the first response, which the other nodes most likely share. */
  get version(): Buffer | undefined {
    return this.#responses[0]?.version;
  }

  /** Adds a response, replacing any earlier response from the same member. */
  add(response: ReplicaResponse): void {
    const at = this.#responses.findIndex(({ member }) => member === response.member);
    if (at < 0) this.#responses.push(response);
    else this.#responses[at] = response;
  }

  record(member: number, record: Record): void {
    this.add({ member, version: this.#versionOf(record), record });
  }

  addVersion(member: number, version: Buffer): void {
    this.add({ member, version, record: undefined });
  }

  /** Removes the response of a member whose record could not be fetched. */
  drop(member: number): void {
    const at = this.#responses.findIndex((response) => response.member === member);
    if (at >= 0) this.#responses.splice(at, 1);
  }

  /** Returns the members that would not serve the winning sibling of `merged`. */
  laggingMembers(merged: Record): readonly number[] {
    return this.#responses
      .filter(({ version }) => {
        const held = this.#responses.find((other) => other.record && other.version.equals(version));
        return held?.record === undefined || !haveSameWinner(held.record, merged);
      })
      .map(({ member }) => member);
  }

  state(): ReadQuorumState {
    if (this.#responses.length < this.needed) return waiting;
    const agreed = this.#agreed();
    if (agreed !== undefined) return { kind: 'reached', record: agreed, stale: noMembers };
    const { versionOnlyMembers } = this;
    if (versionOnlyMembers.length > 0) return { kind: 'fetch', members: versionOnlyMembers };
    const record = this.merged();
    if (record === undefined) return waiting;
    const newest = this.#versionOf(record);
    const stale = this.#responses.filter((response) => !response.version.equals(newest));
    return { kind: 'reached', record, stale: stale.map(({ member }) => member) };
  }

  /** Returns the record if all responses have the same version, which is the common case. */
  #agreed(): Record | undefined {
    const { version } = this;
    let agreed: Record | undefined;
    for (const response of this.#responses) {
      if (version === undefined || !sameBytes(response.version, version)) return undefined;
      agreed ??= response.record;
    }
    return agreed;
  }

  #hasRecord(response: ReplicaResponse): boolean {
    return this.#responses.some(
      ({ record, version }) => record !== undefined && version.equals(response.version),
    );
  }

  /** Merges all records received so far. Returns undefined if there are none. */
  merged(): Record | undefined {
    let merged: Record | undefined;
    for (const { record } of this.#responses) {
      if (record !== undefined)
        merged = merged === undefined ? record : mergeRecords(merged, record);
    }
    return merged;
  }
}

const waiting: ReadQuorumState = { kind: 'waiting' };
const noMembers: readonly number[] = [];
