/**
 * Transactions on a single-node ring, where all keys are local and the local replica is the quorum.
 */
import { RedisError } from '../../base/errors.ts';
import { type MaybePromise, noop, runWithCallbacks, unwrapIfSettled } from '../../base/later.ts';
import type { Clock } from '../../base/runtime/ports.ts';
import type { Timestamp } from '../../model/causal/stamp-clock.ts';
import type { KeyLocator, RecordKey } from '../../storage/records/place.ts';
import type { OpenStagedRecord, StagedRecord } from '../../storage/replica/draft.ts';
import { canSkipLoad, type PointLookupMode } from '../../storage/replica/look-up.ts';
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
  readonly locator: KeyLocator;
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
  readonly locator: KeyLocator;
  readonly #options: LocalUnitsOptions;
  readonly #looksUp: PointLookupMode | undefined;
  readonly #recipient: Recipient | undefined;

  constructor(
    options: LocalUnitsOptions,
    looksUp: PointLookupMode | undefined,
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
  get openNow(): OpenStagedRecord | undefined {
    const { replica, gates } = this.#options;
    const { nowMs } = this;
    if (!gates.areOpen) return undefined;
    return (place, flushedBy) => replica.staging.open(place, nowMs, flushedBy);
  }

  guess(place: RecordKey): StagedRecord {
    return this.#options.replica.staging.openSpeculative(place, this.nowMs);
  }

  awaits(answers: MaybePromise<void>): void {
    const goOn = (): void => {
      this.nowMs = this.#options.clock.wallMs();
    };
    runWithCallbacks(() => answers, goOn, goOn);
  }

  drawStamp(): Timestamp {
    return this.#options.replica.dotSource.clock.tick(this.nowMs);
  }

  /** Loads the records, first waiting for any locks on their slots. */
  together<A>(places: readonly RecordKey[], turn: (open: OpenStagedRecord) => A): MaybePromise<A> {
    const { replica, gates } = this.#options;
    const { nowMs } = this;
    if (gates.areOpen) {
      const looksUp = this.#looksUp;
      const { usesSummaries } = this;
      return replica.staging.withKeys(places, nowMs, turn, {
        canSkipLoad: looksUp && canSkipLoad[looksUp],
        usesSummaries,
        isRerun: !usesSummaries,
      });
    }
    const slots = new Set(places.map(({ slot }) => slot));
    return gates.hold([...slots], () =>
      replica.staging.withKeys(places, nowMs, (open) =>
        turn((place, flushedBy) => (slots.has(place.slot) ? open(place, flushedBy) : undefined)),
      ),
    );
  }

  commit({ changed, drafts, flushes, taken }: Outcome): MaybePromise<void> {
    const { replica } = this.#options;
    if (changed.length + flushes.size === 0) return replica.staging.committed(drafts);
    if (!this.#options.isAlone())
      throw new RedisError(
        'CLUSTERDOWN a node joined the ring while the write was waiting; retry the command',
      );
    replica.staging.requireSpaceFor(changed);
    if (flushes.size === 0) {
      const parcel = taken.length > 0 ? this.#parcelOf(taken) : undefined;
      // A commit that is rejected immediately must throw, so that the in-memory changes are rolled
      // back.
      const stored = unwrapIfSettled(replica.staging.commit(changed, this.#options.isSole));
      if (parcel !== undefined) this.#recipient?.expects(parcel);
      return stored;
    }
    const stored = replica.rows.atomically(() => {
      const flushed = [...new Set(flushes.values())].map((stamp) => {
        const dbs = [...flushes.keys()].filter((db) => flushes.get(db) === stamp);
        return replica.flush(dbs, stamp);
      });
      return [...flushed, replica.staging.commit(changed, this.#options.isSole)];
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
