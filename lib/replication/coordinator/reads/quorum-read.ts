/**
 * Reads a record from R nodes (Dynamo 4.5). The full record comes from this node if it is an owner,
 * and otherwise from the nearest owner; the rest only compare versions. Another member is queried
 * after a short delay if one is slow, and immediately if one fails. Too few responses result in
 * `-CLUSTERDOWN`, never in "not found" (rule: corruption is not absence).
 *
 * A read that fails while the read layout changes is retried with the new layout.
 *
 * Stale owners are updated after the reply (read repair). Fallbacks are not, because they only hold
 * hints.
 */
import { emptyBytes } from '../../../base/bytes.ts';
import { StoreError } from '../../../base/errors.ts';
import {
  andThen,
  Deferred,
  type MaybePromise,
  noop,
  runWithCallbacks,
} from '../../../base/later.ts';
import type { AdmissionController } from '../../../base/runtime/admission-controller.ts';
import type { RingView } from '../../../cluster/leadership/ring-view.ts';
import type { Record } from '../../../model/causal/record.ts';
import type { RecordKey } from '../../../storage/records/place.ts';
import type { HintStore } from '../../../storage/replica/hint-store.ts';
import type { Replica } from '../../../storage/replica/replica.ts';
import { isCorruptThere } from '../common/damage.ts';
import { timeoutFor } from '../common/deadlines.ts';
import type { DelayLine, Wait, Waiting } from '../common/delay-line.ts';
import { type Answer, GetCore, overlappingR } from '../common/get-core.ts';
import { readHead, writeHead } from '../common/heads.ts';
import type { OperationCounts } from '../common/operation-counts.ts';
import type { AskingParts, OperationSettings } from '../common/parts.ts';
import { peerKinds } from '../common/peer-kinds.ts';
import { encodeReplicate } from '../common/replicate-messages.ts';
import { tooFew } from '../common/unanswered.ts';
import type { Undelivered } from '../common/undelivered.ts';
import {
  decodeReadAnswer,
  encodeRead,
  type ReadAnswer,
  type ReadMode,
  versionOf,
  versionOfState,
} from './read-messages.ts';
import { writeBack } from './write-back.ts';

export interface ReadParts extends AskingParts {
  readonly background: AdmissionController;
  readonly counts: OperationCounts;
  readonly deadline: DelayLine;
  readonly hedge: DelayLine;
  readonly hints: HintStore;
  readonly mac: (bytes: Buffer) => Buffer;
  readonly replica: Replica;
  readonly undelivered: Undelivered;
}

/** Maximum number of read repairs in flight. Further repairs are left to a later read. */
const repairsMax = 256;

export interface QuorumReadOptions {
  /** The start time of an earlier attempt, if there was one. Defaults to now. */
  readonly startedAtMs?: number | undefined;
  /** A member whose response is always awaited, unless it fails or is down. */
  readonly source?: number | undefined;
}

export class QuorumRead implements Waiting {
  /** Resolves with the merged record, or rejects with `-CLUSTERDOWN`. */
  readonly outcome = new Deferred<Record>();
  readonly #parts: ReadParts;
  readonly #place: RecordKey;
  readonly #core: GetCore;
  readonly #owners: readonly number[];
  /** Members to query once all owners have been tried. */
  readonly #fallbacks: readonly number[];
  /** The version of the read layout. */
  readonly #version: number;
  readonly #source: number | undefined;
  readonly #asked: number[] = [];
  /** Members with an outstanding request. */
  readonly #open: number[] = [];
  readonly #startedAtMs: number;
  /** Members whose full record was requested because their version differs. */
  readonly #fetched: number[] = [];
  /** The largest record size that any member has reported. */
  #recordBytes = 0;
  /** Owners whose copy of the record is corrupt. */
  readonly #corrupt: number[] = [];
  #hasMended = false;
  /** True once the quorum is reached. Only write-back and read repair remain. */
  #isReached = false;
  #hedgeWait: Wait | undefined;
  #deadlineWait: Wait | undefined;

  constructor(parts: ReadParts, place: RecordKey, r: number, options: QuorumReadOptions = {}) {
    const { ring, settings } = parts;
    this.#parts = parts;
    this.#place = place;
    this.#core = new GetCore(r, (record) => versionOf(record, parts.mac));
    this.#startedAtMs = options.startedAtMs ?? parts.system.clock.monotonicMs();
    const { source } = options;
    this.#source = source !== undefined && ring.isDown(source) ? undefined : source;
    this.#owners = ring.ownersOf(place.slot);
    this.#version = ring.readLayout.version;
    this.#fallbacks = settings().strict ? noMembers : ring.fallbacksOf(place.slot);
  }

  start(): Deferred<Record> {
    const { ring, hedge, deadline } = this.#parts;
    const { needed } = this.#core;
    const ownersUp = ring.countUp(this.#owners);
    const reachable = ownersUp < needed ? ownersUp + ring.countUp(this.#fallbacks) : ownersUp;
    if (reachable < needed) {
      this.#fail(reachable);
      return this.outcome;
    }
    if (this.#owners.includes(ring.self)) this.#askNext();
    else this.#askMore();
    if (this.#lacksSource()) this.#askNext();
    if (this.outcome.pending) {
      this.#hedgeWait = hedge.add(this, this.#startedAtMs);
      this.#deadlineWait = deadline.add(this, this.#startedAtMs);
    }
    return this.outcome;
  }

  waited(wait: Wait): void {
    if (wait === this.#deadlineWait) this.#expire();
    else this.#hedge();
  }

  /** Cancels the timers so that they do not keep this read in memory. */
  #stopWaiting(): void {
    this.#hedgeWait?.cancel();
    this.#deadlineWait?.cancel();
  }

  #close(member: number): void {
    const at = this.#open.indexOf(member);
    const last = this.#open.pop();
    if (last !== undefined && at < this.#open.length) this.#open[at] = last;
  }

  /**
   * Reads the local replica. This happens first, so that the other owners only need to compare
   * versions.
   */
  #own(self: number): void {
    this.#open.push(self);
    const done = (answer: Answer | undefined): void => {
      this.#close(self);
      if (answer !== undefined) this.#core.add(answer);
      this.#judge();
    };
    const failed = (error: unknown): void => {
      if (!(error instanceof StoreError)) throw error;
      if (error.code === 'corrupt') this.#corrupt.push(self);
      this.#close(self);
      this.#judge();
    };
    runWithCallbacks(() => this.#ownAnswer(self), done, failed);
  }

  /** Returns undefined if this node is not an owner and has no hint. */
  #ownAnswer(member: number): MaybePromise<Answer | undefined> {
    const { replica, hints, ring, mac } = this.#parts;
    if (this.#owners.includes(member)) {
      return replica.inspect(this.#place, (held) => {
        const version = versionOfState(held.state, mac);
        return { member, version, record: held.copy() };
      });
    }
    const targets = this.#owners.map((owner) => ring.idBytesOf(owner));
    return andThen(hints.read(targets, this.#place), (record) =>
      record === undefined ? undefined : { member, version: versionOf(record, mac), record },
    );
  }

  /** Queries more members until the responses and outstanding requests add up to R. */
  #askMore(): void {
    while (this.outcome.pending && this.#core.answered + this.#open.length < this.#core.needed) {
      if (!this.#askNext()) return;
    }
  }

  #lacksSource(): boolean {
    return this.#source !== undefined && !this.#asked.includes(this.#source);
  }

  /**
   * Queries one more member: this node first, then `source`, then the nearest. Returns false if
   * none is left.
   */
  #askNext(): boolean {
    const { ring } = this.#parts;
    const member =
      (this.#asked.length > 0 && this.#lacksSource() ? this.#source : undefined) ??
      ring.nearest(this.#owners, this.#asked) ??
      ring.nearest(this.#fallbacks, this.#asked);
    if (member === undefined) return false;
    this.#asked.push(member);
    if (member === ring.self) {
      this.#own(member);
      return true;
    }
    const { version } = this.#core;
    if (version !== undefined) this.#ask(member, 'compare', version);
    else this.#ask(member, this.#open.length === 0 ? 'record' : 'version', emptyBytes);
    return true;
  }

  #ask(member: number, mode: ReadMode, version: Buffer): void {
    const { ring, transport } = this.#parts;
    const head = { ...readHead(this.#parts, this.#place), layout: this.#version };
    const timeoutMs = timeoutFor(this.#parts, this.#recordBytes);
    this.#open.push(member);
    transport
      .call(ring.idOf(member), peerKinds.read, encodeRead(head, mode, version), timeoutMs)
      .listen(
        (body) => {
          const answer = decodeReadAnswer(body);
          this.#take(member, answer.kind === 'same' ? { kind: 'version', version } : answer);
          this.#judge();
        },
        (error) => {
          if (isCorruptThere(error) && this.#owners.includes(member)) this.#corrupt.push(member);
          this.#close(member);
          this.#core.drop(member);
          this.#judge();
        },
      );
  }

  #take(member: number, answer: ReadAnswer): void {
    this.#close(member);
    if (answer.kind === 'record') this.#core.record(member, answer.record);
    else if (answer.kind === 'version') this.#core.heldVersion(member, answer.version);
    else if (answer.kind === 'large') {
      this.#recordBytes = Math.max(this.#recordBytes, answer.recordBytes);
      this.#core.heldVersion(member, answer.version);
    }
  }

  #judge(): void {
    if (!this.outcome.pending || this.#isReached) return;
    if (this.#source !== undefined && this.#open.includes(this.#source)) return;
    const state = this.#core.state();
    if (state.kind === 'reached') {
      const { background, system } = this.#parts;
      background.observe(system.clock.monotonicMs() - this.#startedAtMs);
      this.#stopWaiting();
      this.#isReached = true;
      const { record } = state;
      const behind = state.stale.length === 0 ? noMembers : this.#core.behind(record);
      const stale = state.stale.filter((member) => !behind.includes(member));
      if (behind.length === 0) this.outcome.resolve(record);
      else {
        const settle = (): void => this.outcome.resolve(record);
        const sinceMs = this.#startedAtMs;
        writeBack(this.#parts, this.#place, record, behind, sinceMs).listen(settle, settle);
      }
      const damaged = this.#knowsAll() ? this.#corrupt : noMembers;
      for (const member of [...stale, ...damaged]) this.#repair(member, record, noop);
      return;
    }
    if (state.kind === 'fetch') {
      this.#fetch(state.members);
      return;
    }
    this.#askMore();
    if (this.#open.length > 0 || !this.outcome.pending) return;
    if (!this.#mend()) this.#fail(this.#core.complete);
  }

  /** Requests the full records of `members`. Returns false if all were already requested. */
  #fetch(members: readonly number[]): boolean {
    const others = members.filter((member) => !this.#fetched.includes(member));
    this.#fetched.push(...others);
    for (const member of others) this.#ask(member, 'whole', emptyBytes);
    return others.length > 0;
  }

  /**
   * Repairs corrupt replicas and rereads them, at most once. A repaired replica counts toward R, so
   * it must receive every acknowledged write, or at least every write that survives on any owner.
   */
  #mend(): boolean {
    if (this.#corrupt.length === 0 || this.#hasMended) return false;
    const core = this.#core;
    const isAllLeft = this.#owners.every((one) => this.#corrupt.includes(one) || core.has(one));
    if (isAllLeft && core.lacking.length > 0) return this.#fetch(core.lacking);
    const record = core.whole();
    if (record === undefined) return false;
    // An owner that never received the key cannot prove that the key does not exist.
    if (!this.#knowsAll() && !(isAllLeft && record.vv.length > 0)) return false;
    this.#hasMended = true;
    const members = this.#corrupt.splice(0);
    this.#open.push(...members);
    for (const member of members) {
      this.#repair(member, record, () => {
        this.#close(member);
        if (member === this.#parts.ring.self) this.#own(member);
        else this.#ask(member, 'record', emptyBytes);
      });
    }
    return true;
  }

  #knowsAll(): boolean {
    return this.#core.complete >= soundCopiesNeeded(this.#parts, this.#place.db);
  }

  /**
   * Fails the read at its deadline, or extends the deadline if a member reported a large record.
   */
  #expire(): void {
    const { system, settings } = this.#parts;
    const moreMs = timeoutFor(this.#parts, this.#recordBytes) - settings().timeoutMs;
    const fail = (): void => this.#fail(this.#core.complete);
    if (moreMs === 0) fail();
    else system.timers.after(moreMs, fail);
  }

  /**
   * Sends a hedged request if a member is overdue. The threshold is relative to normal latency,
   * because in a busy ring all members are slow.
   */
  #hedge(): void {
    if (!this.outcome.pending) return;
    const waitedMs = this.#parts.system.clock.monotonicMs() - this.#startedAtMs;
    const isOverdue = this.#open.some((member) => this.#parts.ring.isOverdue(member, waitedMs));
    if (isOverdue && !this.#askNext()) return;
    this.#hedgeWait = this.#parts.hedge.add(this);
  }

  #fail(reachable: number): void {
    if (!this.outcome.pending) return;
    this.#stopWaiting();
    const { needed } = this.#core;
    if (this.#parts.ring.readLayout.version !== this.#version) {
      const again = { source: this.#source };
      this.outcome.resolveWith(() =>
        new QuorumRead(this.#parts, this.#place, needed, again).start(),
      );
      return;
    }
    this.#parts.counts.readFailures += 1;
    this.outcome.reject(tooFew(needed, reachable));
  }

  /** Replicates the merged record to a stale owner, without creating a new dot. */
  #repair(member: number, record: Record, then: () => void): void {
    const { ring, replica, transport, counts, settings, undelivered } = this.#parts;
    const isOnItsWay = undelivered.of(this.#place) !== undefined;
    const mayRepair = counts.repairsUnderWay < repairsMax && !isOnItsWay;
    if (!this.#owners.includes(member) || !mayRepair) {
      then();
      return;
    }
    counts.readRepairs += 1;
    counts.repairsUnderWay += 1;
    const over = (): void => {
      counts.repairsUnderWay -= 1;
      then();
    };
    if (member === ring.self) {
      runWithCallbacks(() => replica.mergeIfFits(this.#place, record), over, over);
      return;
    }
    const body = encodeReplicate(writeHead(this.#parts, this.#place), 0, record);
    transport
      .call(ring.idOf(member), peerKinds.replicate, body, settings().timeoutMs)
      .listen(over, over);
  }
}

/**
 * Returns the number of intact replicas needed to repair a corrupt one: enough to include every
 * acknowledged write, or else all the others.
 */
export function soundCopiesNeeded(
  { ring, settings }: { readonly ring: RingView; readonly settings: () => OperationSettings },
  db: number,
): number {
  return Math.min(overlappingR(ring.n, settings().quorum(db).w), ring.n - 1);
}

const noMembers: readonly number[] = [];
