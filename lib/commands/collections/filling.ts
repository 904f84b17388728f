/**
 * Collections that are made as a whole, however large. Their crates (storage/records/fills.ts) are stored
 * ahead, while others are served; then one small write puts them in the place of what the key held.
 */

import { inTurns } from '../../base/runtime/in-turns.ts';
import type { Dot } from '../../model/causal/version-vector.ts';
import { crated } from '../../model/collections/copying.ts';
import type { CrateWriter } from '../../model/collections/crates.ts';
import type { Elements } from '../../model/collections/elements.ts';
import type { KeyElements } from '../../replication/transactions/key-elements.ts';
import type { Key, Unit } from '../../replication/transactions/unit.ts';
import type { ElementKind } from '../../storage/engine/element-keys.ts';
import type { Call } from '../core/command.ts';
import type { Ports } from '../core/ports.ts';

/** Crates that go to the owners of the key in one message. */
const cratesAtOnce = 4;

/** Fewer elements get a record each. */
const fewMax = 1000;

/** Whether so many elements are stored in crates: all members have to know them. */
export function mayFill({ cluster }: Ports, count: number): boolean {
  return count > fewMax && (!cluster.severalMembers || cluster.members.allCan('crates'));
}

/** Puts elements in the place of none, in this turn. */
export function fillNow(
  unit: Unit,
  { db, key }: Key,
  target: KeyElements,
  elements: Iterable<readonly [name: string, value: string]>,
): void {
  const destination = target.newDestination();
  for (const _ of crated(elements, { ...destination, order: undefined })) unit.goesOn();
  const fill = target.newFill();
  unit.store(db, key, { fill, first: 0, crates: destination.crates.take() });
  if (target.fill(fill, destination.into)) return;
  // A clock that was ahead has flushed the database: as hidden as they are.
  for (const [name, value] of elements) target.set(name, value);
}

/** Elements whose crates are stored. */
export interface Fill {
  readonly kind: ElementKind;
  readonly dot: Dot;
  readonly elements: Elements;
}

/** Stores elements for a key, while others are served. */
export async function fillAhead(
  call: Call,
  to: Key,
  target: KeyElements,
  elements: Iterable<readonly [name: string, value: string]>,
): Promise<Fill> {
  const dot = target.newFill();
  const destination = target.newDestination();
  await storeAhead(call, to, dot, destination.crates, crated(elements, destination));
  return { kind: target.kind, dot, elements: destination.into };
}

/** Does all steps, and stores the crates that they make. */
export async function storeAhead(
  { ports, session }: Call,
  { db, key }: Key,
  fill: Dot,
  writer: CrateWriter,
  steps: Iterator<void>,
): Promise<void> {
  const { units } = ports.keyspace;
  const { system } = ports;
  const { w } = session;
  let first = 0;
  let isDone = false;
  function* untilFull(): Generator<void> {
    while (!isDone && writer.ready < cratesAtOnce) {
      isDone = steps.next().done === true;
      yield;
    }
  }
  while (!isDone) {
    await inTurns(untilFull(), system);
    const crates = writer.take();
    await units.run({ keys: [], w }, (unit) => unit.store(db, key, { fill, first, crates }));
    first += crates.length;
  }
}
