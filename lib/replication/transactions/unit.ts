/**
 * A unit of work: several commands that happen together (EXEC, a script, RENAME, ...). No reader
 * sees a part of it, and a crash leaves all of it or nothing.
 *
 * A unit decides in one turn. What it reads must be in memory by then: where something is not, the
 * run ends with `notHere`, its effects are dropped, what it lacks is loaded, and it runs again from
 * the start. So the body of a unit has no effect but through the `Unit` that it is given.
 */

import { mapKey } from '../../base/bytes.ts';
import { hashable } from '../../base/hashable.ts';
import type { Later } from '../../base/later.ts';
import type { Dot } from '../../model/causal/version-vector.ts';
import type { ElementKind } from '../../storage/engine/element-keys.ts';
import type { Place } from '../../storage/records/place.ts';
import type { LookUp } from '../../storage/replica/look-up.ts';
import type { Coordinator, KeysCoordinator } from '../coordinator/common/coordinator.ts';
import type { KeyElements } from './key-elements.ts';

/** Thrown through a body whose answer needs something that has to be loaded first. */
export class NotHere extends Error {}
export const notHere: NotHere = new NotHere('a unit of work waits for what it lacks');

export interface Unit {
  /** Answers in the turn; what is written through it is stored when the unit has decided. */
  readonly coordinator: Coordinator;
  /** The elements of a key, changed in the same way. Throws if it holds something else. */
  elements(db: number, key: Buffer, kind: ElementKind): KeyElements;
  /** The elements that a key has, whatever their kind; undefined: it holds a string, or nothing. */
  anyElements(db: number, key: Buffer): KeyElements | undefined;
  /** Whether the unit has read or written the key. */
  hasOpened(db: number, key: Buffer): boolean;
  /**
   * Stores crates of a key (storage/records/fills.ts), numbered from `first`. They count once
   * `KeyElements.fill` has named them, in this unit or a later one.
   */
  store(db: number, key: Buffer, crates: Crates): void;
  /** The unit is going to read all of these: what is not in memory is loaded together. */
  need(db: number, keys: readonly Buffer[]): void;
  /** Makes a key agree with its elements, after two sides have changed them (reconciling.ts). */
  revive(db: number, key: Buffer): void;
  /** Wall clock, the same throughout the unit. */
  readonly nowMs: number;
  /**
   * The answer of something that a unit cannot do in its turn. It is started once, however often
   * the unit runs; others may see it before the rest. Bodies ask for the same in the same order.
   */
  once<T>(start: () => Later<T>): T;
  /**
   * For what another run would not get again: what the unit may change outside, what chance and the
   * clock give. The first, second, ... answer of a kind is that of an earlier run, as long as it
   * `holds`.
   */
  keep<T>(kind: string, start: () => Later<T>, holds?: (kept: T) => boolean): T;
  /**
   * The next of several commands begins. What it asks for has its own order: those before it may
   * ask for more than in the run before.
   */
  nextCommand(): void;
  /**
   * The steps from here on belong to this command of a script, which may have taken another branch
   * in the run before. The unit keeps the words.
   */
  asksFor(request: readonly Buffer[]): void;
  /**
   * To be called with each step of a long loop: the other members hear that this node is there.
   * `steps`: how many this one stands for.
   */
  goesOn(steps?: number): void;
  /** The run is void, and goes on only to learn which keys it needs. */
  readonly isVoid: boolean;
  /** The step under way has run before, and has been counted. */
  readonly isRepeating: boolean;
  /** An earlier run has asked for something else than the one before it. */
  readonly hasStrayed: boolean;
  /** For MONITOR and the log: called at the end of this run, however it ends, unless it is void. */
  unlessVoid(report: () => void): void;
  /** Forgets what has been written since `mark` was taken: a command that fails leaves nothing. */
  mark(): number;
  revert(mark: number): void;
  /**
   * If `run` throws, nothing is left of it: no write, and nothing that waits for the commit. If it
   * has emptied a database, the whole unit fails for that.
   */
  attempt<T>(run: () => T): T;
  /**
   * What it writes is of no use behind later writes to its keys. So it ends with `-UNCERTAIN` if
   * this node has stood still before the owners had it: another one may have decided meanwhile.
   */
  mustComeFirst(): void;
  /** Called when the unit is committed. */
  onCommit(run: () => void): void;
}

/**
 * What a unit has taken, on its way to the client (replication/transactions/parcels.ts). One of the two methods is
 * called, once.
 */
export interface Parcel {
  /** Names it to other nodes. */
  readonly label: Buffer;
  /** The answer has been written to the client, or is not wanted. */
  confirm(): void;
  /** The client has stopped waiting for it. */
  giveBack(): void;
}

/** The client of a unit. */
export interface Recipient {
  /** Another node asks for it, and hands on nothing that was taken if it hears of it late. */
  readonly isElsewhere?: boolean;
  expects(parcel: Parcel): void;
}

export interface Crates {
  readonly fill: Dot;
  readonly first: number;
  readonly crates: readonly Buffer[];
}

/** A key of a database. */
export interface Key {
  readonly db: number;
  readonly key: Buffer;
}

/** Stands for the same in Maps. */
export function keyText(db: number, key: Buffer): string {
  return hashable(`${db}:${mapKey(key)}`);
}

/** What is known of a unit before it runs. */
export interface UnitNeeds {
  /** Loaded ahead; the unit may use others. */
  readonly keys: readonly Key[];
  /** Answers to a read, and durable copies of what is written; default: the node's R and W. */
  readonly r?: number | undefined;
  readonly w?: number | undefined;
  /** The unit uses only elements that it names: the others need not be in memory. */
  readonly looksUp?: LookUp | undefined;
  /** Whether what a key holds makes no difference to the unit (stand-ins.ts). */
  readonly ignores?: ((place: Place) => boolean) | undefined;
  /** Gets what the unit takes. Left out: that stays taken, whatever becomes of the answer. */
  readonly recipient?: Recipient | undefined;
}

export interface Units {
  /**
   * The node at which these keys can be changed together; `several`: there is none. `target`: the
   * one whose first owner need not ask others for it afterwards.
   */
  nodeFor(db: number, keys: readonly Buffer[], target?: Buffer): KeysCoordinator;
  /** Whether one node owns them all, and could if it were up. */
  haveCommonOwner(keys: readonly Key[]): boolean;
  /** Whether this node can do it too, at the price of a message more. */
  mayRunHere(db: number, keys: readonly Buffer[]): boolean;
  /**
   * Runs `body` as a unit at this node. Settles with what `body` returns once all that it has
   * written is committed. `elsewhere` is called instead if the keys get other owners before the
   * unit has begun; left out: it fails with `ceased`.
   */
  run<T>(needs: UnitNeeds, body: (unit: Unit) => T, elsewhere?: () => Later<T>): Later<T>;
}
