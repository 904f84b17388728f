/**
 * Collects the responses to a quorum read (Dynamo 4.5, 5.2). A response contains a record or only
 * its version; records whose versions differ are fetched before the read completes. The records are
 * merged, and a member whose version differs from the result is stale. Only distinct nodes count
 * toward R, and a non-owner without a hint does not count (rule: corruption is not absence).
 */
import { sameBytes } from '../../../base/bytes.ts';
import { mergeRecords, type Record } from '../../../model/causal/record.ts';
import { haveSameWinner } from '../../../model/causal/visible.ts';

/**
 * Returns the smallest R with R + W > N (Dynamo 4.5). Any R owners then include a copy of each
 * acknowledged write. `w` may exceed `n`.
 */
export function overlappingR(n: number, w: number): number {
  return n - Math.min(w, n) + 1;
}

export interface Answer {
  readonly member: number;
  readonly version: Buffer;
  readonly record: Record | undefined;
}

export type GetState =
  | { readonly kind: 'waiting' }
  /** The full records must still be fetched from these members. */
  | { readonly kind: 'fetch'; readonly members: readonly number[] }
  | { readonly kind: 'reached'; readonly record: Record; readonly stale: readonly number[] };

export class GetCore {
  readonly needed: number;
  readonly #answers: Answer[] = [];
  readonly #versionOf: (record: Record) => Buffer;

  constructor(needed: number, versionOf: (record: Record) => Buffer) {
    this.needed = needed;
    this.#versionOf = versionOf;
  }

  /** Number of responses that count toward R. */
  get answered(): number {
    return this.#answers.length;
  }

  /** Number of responses for which the full record is available. */
  get complete(): number {
    return this.#answers.filter((answer) => this.#isHere(answer)).length;
  }

  /** Members whose version is known but whose record is not. */
  get lacking(): readonly number[] {
    return this.#answers.filter((answer) => !this.#isHere(answer)).map(({ member }) => member);
  }

  has(member: number): boolean {
    return this.#answers.some((answer) => answer.member === member);
  }

  /** The version in the first response, which the other nodes most likely share. */
  get version(): Buffer | undefined {
    return this.#answers[0]?.version;
  }

  /** Adds a response, replacing any earlier response from the same member. */
  add(answer: Answer): void {
    const at = this.#answers.findIndex(({ member }) => member === answer.member);
    if (at < 0) this.#answers.push(answer);
    else this.#answers[at] = answer;
  }

  record(member: number, record: Record): void {
    this.add({ member, version: this.#versionOf(record), record });
  }

  heldVersion(member: number, version: Buffer): void {
    this.add({ member, version, record: undefined });
  }

  /** Removes the response of a member whose record could not be fetched. */
  drop(member: number): void {
    const at = this.#answers.findIndex((answer) => answer.member === member);
    if (at >= 0) this.#answers.splice(at, 1);
  }

  /** Returns the members that would not serve the winning sibling of `merged`. */
  behind(merged: Record): readonly number[] {
    return this.#answers
      .filter(({ version }) => {
        const held = this.#answers.find((one) => one.record && one.version.equals(version));
        return held?.record === undefined || !haveSameWinner(held.record, merged);
      })
      .map(({ member }) => member);
  }

  state(): GetState {
    if (this.#answers.length < this.needed) return waiting;
    const agreed = this.#agreed();
    if (agreed !== undefined) return { kind: 'reached', record: agreed, stale: noMembers };
    const { lacking } = this;
    if (lacking.length > 0) return { kind: 'fetch', members: lacking };
    const record = this.whole();
    if (record === undefined) return waiting;
    const newest = this.#versionOf(record);
    const stale = this.#answers.filter((answer) => !answer.version.equals(newest));
    return { kind: 'reached', record, stale: stale.map(({ member }) => member) };
  }

  /** Returns the record if all responses have the same version, which is the common case. */
  #agreed(): Record | undefined {
    const { version } = this;
    let agreed: Record | undefined;
    for (const answer of this.#answers) {
      if (version === undefined || !sameBytes(answer.version, version)) return undefined;
      agreed ??= answer.record;
    }
    return agreed;
  }

  #isHere(answer: Answer): boolean {
    return this.#answers.some(
      ({ record, version }) => record !== undefined && version.equals(answer.version),
    );
  }

  /** Merges all records received so far. Returns undefined if there are none. */
  whole(): Record | undefined {
    let whole: Record | undefined;
    for (const { record } of this.#answers) {
      if (record !== undefined) whole = whole === undefined ? record : mergeRecords(whole, record);
    }
    return whole;
  }
}

const waiting: GetState = { kind: 'waiting' };
const noMembers: readonly number[] = [];
