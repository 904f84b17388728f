/**
 * Transactions on a single-node ring, where all keys are local and the local replica is the quorum.
 */
import { RedisError } from '../../base/errors.ts';
import { type MaybePromise, noop, runWithCallbacks, unwrapIfSettled } from '../../base/later.ts';
import type { Clock } from '../../base/runtime/ports.ts';
import type { Timestamp } from '../../model/causal/stamp-clock.ts';
import type { Locator, Place } from '../../storage/records/place.ts';
import type { Draft, OpenDraft } from '../../storage/replica/draft.ts';
import { doesWithout, type LookUp } from '../../storage/replica/look-up.ts';
import type { Replica } from '../../storage/replica/replica.ts';
import type { Coordinator, KeysCoordinator } from '../coordinator/common/coordinator.ts';
import type { Gates } from '../coordinator/common/gates.ts';
import type { UpdateLimits } from '../coordinator/common/update-core.ts';
import type { Taken } from './key-elements.ts';
import type { Parcels } from './parcels.ts';
import type { Parcel, Recipient, Unit, UnitNeeds, Units } from './unit.ts';
import { type Outcome, type UnitGround, UnitRun } from './unit-run.ts';

export interface LocalUnitsOptions {
  readonly replica: Replica;
  readonly locator: Locator;
  readonly clock: Clock;
  readonly outside: Coordinator;
  readonly gates: Gates;
  readonly limits: () => UpdateLimits;
  /** True while this node is the only member of the ring. */
  readonly isAlone: () => boolean;
  /** True if no other node holds any data. */
  readonly isSole: () => boolean;
  readonly parcels: Pick<Parcels, 'local' | 'pack'>;
}

export class LocalUnits implements Units {
  readonly #options: LocalUnitsOptions;

  constructor(options: LocalUnitsOptions) {
    this.#options = options;
  }

  nodeFor(): KeysCoordinator {
    return 'here';
  }

  haveCommonOwner(): boolean {
    return true;
  }

  mayRunHere(): boolean {
    return true;
  }

  run<T>({ keys, looksUp, recipient }: UnitNeeds, body: (unit: Unit) => T): MaybePromise<T> {
    const { locator } = this.#options;
    const places = keys.map(({ db, key }) => locator.locate(db, key));
    return new UnitRun(new LocalGround(this.#options, looksUp, recipient), places, body).start();
  }
}

/** The local replica as the backend of one transaction. */
class LocalGround implements UnitGround {
  nowMs: number;
  usesSummaries = true;
  readonly limits: UpdateLimits;
  readonly outside: Coordinator;
  readonly locator: Locator;
  readonly #options: LocalUnitsOptions;
  readonly #looksUp: LookUp | undefined;
  readonly #recipient: Recipient | undefined;

  constructor(
    options: LocalUnitsOptions,
    looksUp: LookUp | undefined,
    recipient: Recipient | undefined,
  ) {
    this.#recipient = recipient;
    this.#options = options;
    this.#looksUp = looksUp;
    this.nowMs = options.clock.wallMs();
    this.limits = options.limits();
    this.outside = options.outside;
    this.locator = options.locator;
  }

  /** Undefined while any slot is locked. */
  get openNow(): OpenDraft | undefined {
    const { replica, gates } = this.#options;
    const { nowMs } = this;
    if (!gates.areOpen) return undefined;
    return (place, flushedBy) => replica.drafts.open(place, nowMs, flushedBy);
  }

  guess(place: Place): Draft {
    return this.#options.replica.drafts.guess(place, this.nowMs);
  }

  awaits(answers: MaybePromise<void>): void {
    const goOn = (): void => {
      this.nowMs = this.#options.clock.wallMs();
    };
    runWithCallbacks(() => answers, goOn, goOn);
  }

  drawStamp(): Timestamp {
    return this.#options.replica.issuers.clock.tick(this.nowMs);
  }

  /** Loads the records, first waiting for any locks on their slots. */
  together<A>(places: readonly Place[], turn: (open: OpenDraft) => A): MaybePromise<A> {
    const { replica, gates } = this.#options;
    const { nowMs } = this;
    if (gates.areOpen) {
      const looksUp = this.#looksUp;
      const { usesSummaries } = this;
      return replica.drafts.together(places, nowMs, turn, {
        doesWithout: looksUp && doesWithout[looksUp],
        usesSummaries,
        isRerun: !usesSummaries,
      });
    }
    const slots = new Set(places.map(({ slot }) => slot));
    return gates.hold([...slots], () =>
      replica.drafts.together(places, nowMs, (open) =>
        turn((place, flushedBy) => (slots.has(place.slot) ? open(place, flushedBy) : undefined)),
      ),
    );
  }

  commit({ changed, drafts, flushes, taken }: Outcome): MaybePromise<void> {
    const { replica } = this.#options;
    if (changed.length + flushes.size === 0) return replica.drafts.committed(drafts);
    if (!this.#options.isAlone())
      throw new RedisError(
        'CLUSTERDOWN a node joined the ring while the write was waiting; retry the command',
      );
    replica.drafts.requireSpaceFor(changed);
    if (flushes.size === 0) {
      const parcel = taken.length > 0 ? this.#parcelOf(taken) : undefined;
      // A commit that is rejected immediately must throw, so that the in-memory changes are rolled
      // back.
      const stored = unwrapIfSettled(replica.drafts.commit(changed, this.#options.isSole));
      if (parcel !== undefined) this.#recipient?.expects(parcel);
      return stored;
    }
    const stored = replica.rows.asOne(() => {
      const flushed = [...new Set(flushes.values())].map((stamp) => {
        const dbs = [...flushes.keys()].filter((db) => flushes.get(db) === stamp);
        return replica.flush(dbs, stamp);
      });
      return [...flushed, replica.drafts.commit(changed, this.#options.isSole)];
    });
    return Promise.all(stored).then(noop);
  }

  /**
   * The client may be remote, because the last other member can keep its clients for a while after
   * leaving.
   */
  #parcelOf(taken: readonly Taken[]): Parcel | undefined {
    const { parcels } = this.#options;
    return this.#recipient?.isElsewhere === true ? parcels.pack(taken).sent : parcels.local(taken);
  }
}
