/**
 * Combines the answers to a read (Dynamo 4.5, 5.2). An answer is a record, or only its version;
 * records with different versions are fetched before the read is answered. Answers are merged, and
 * a member that held less than the merged record is stale. Only distinct nodes count, and a node
 * that is no owner and has no hint does not count at all (rule: no guessing).
 */
import { sameBytes } from '../../../base/bytes.ts';
import { merge, type Record } from '../../../model/causal/record.ts';
import { showsSame } from '../../../model/causal/visible.ts';

/**
 * The least R with R + W > N (Dynamo 4.5): of so many owners one holds each acknowledged write. `w`
 * may be above `n`.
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
  /** The records of these members are needed too. */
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

  /** The number of nodes whose answer counts. */
  get answered(): number {
    return this.#answers.length;
  }

  /** The number of nodes whose record has arrived. */
  get complete(): number {
    return this.#answers.filter((answer) => this.#isHere(answer)).length;
  }

  /** Members of which only the version is known. */
  get lacking(): readonly number[] {
    return this.#answers.filter((answer) => !this.#isHere(answer)).map(({ member }) => member);
  }

  has(member: number): boolean {
    return this.#answers.some((answer) => answer.member === member);
  }

  /** The version that the other nodes most likely have; undefined before the first answer. */
  get version(): Buffer | undefined {
    return this.#answers[0]?.version;
  }

  /** Adds an answer, replacing an earlier one of the same member. */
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

  /** Removes the answer of a member whose record could not be fetched. */
  drop(member: number): void {
    const at = this.#answers.findIndex((answer) => answer.member === member);
    if (at >= 0) this.#answers.splice(at, 1);
  }

  /** Members whose readers would not be shown the write that wins in the merged record. */
  behind(merged: Record): readonly number[] {
    return this.#answers
      .filter(({ version }) => {
        const held = this.#answers.find((one) => one.record && one.version.equals(version));
        return held?.record === undefined || !showsSame(held.record, merged);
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

  /** The usual case: the first record, if all versions are equal. */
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

  /** All records that have arrived, merged; undefined if there is none. */
  whole(): Record | undefined {
    let whole: Record | undefined;
    for (const { record } of this.#answers) {
      if (record !== undefined) whole = whole === undefined ? record : merge(whole, record);
    }
    return whole;
  }
}

const waiting: GetState = { kind: 'waiting' };
const noMembers: readonly number[] = [];
