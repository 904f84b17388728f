/** Checks counters against the causal history of random schedules. Each write has its own bit. */

import { expect } from 'chai';
import * as fc from 'fast-check';
import { fromMapKey, mapKey } from '../../../lib/base/bytes.ts';
import {
  asFolded,
  asIncrement,
  asReset,
  singleNodeCounters,
} from '../../../lib/model/causal/counter-writes.ts';
import { timestampFromMs } from '../../../lib/model/causal/hybrid-clock.ts';
import { overwriteTimestamp } from '../../../lib/model/causal/overwrite.ts';
import {
  emptyRecord,
  mergeRecords,
  plainSibling,
  putCoveringAll,
  type Record,
  type Sibling,
  siblingKind,
} from '../../../lib/model/causal/record.ts';
import { decodeRecord, encodeRecord } from '../../../lib/model/causal/record-codec.ts';
import type { Dot } from '../../../lib/model/causal/version-vector.ts';
import { visibleSibling, winningSibling } from '../../../lib/model/causal/visibility.ts';
import { decodeScore, encodeScore } from '../../../lib/model/collections/scores.ts';
import { type CounterType, counterType } from '../../../lib/model/counters/amounts.ts';
import { emptyCounter } from '../../../lib/model/counters/counter.ts';
import { type Fold, planFold } from '../../../lib/model/counters/folding.ts';

interface Write {
  readonly kind: 'increment' | 'set' | 'delete';
  readonly amount: number;
  readonly saw: ReadonlySet<Write>;
}

interface Replica {
  actor: number;
  record: Record;
  known: ReadonlySet<Write>;
}

const context = { ...singleNodeCounters, isEnabled: () => true };
const actions = [
  'add',
  'add',
  'addAndCrash',
  'addAndCrash',
  'set',
  'delete',
  'sync',
  'sync',
  'replay',
  'plan',
  'fold',
  'fold',
] as const;
const steps = fc.array(fc.tuple(fc.constantFrom(...actions), fc.nat(2), fc.nat(50)), {
  minLength: 20,
  maxLength: 45,
  size: 'max',
});

class History {
  readonly replicas: readonly Replica[] = [1, 2, 3].map((actor) => ({
    actor,
    record: emptyRecord,
    known: new Set(),
  }));
  folds = 0;
  readonly #type: CounterType;
  readonly #writes: Write[] = [];
  readonly #messages: Replica[] = [];
  #nowMs = 1_700_000_000_000;
  #fold: Fold | undefined;

  constructor(type: CounterType) {
    this.#type = type;
  }

  step(action: (typeof actions)[number], replica: Replica, other: number): void {
    this.#nowMs += 1;
    if (action === 'sync') receive(replica, this.replicas[other % 3]);
    else if (action === 'replay') receive(replica, this.#messages[other % this.#messages.length]);
    else if (action === 'plan') this.#plan(other % 2 === 0);
    else if (action === 'fold') this.#applyFold(replica);
    else
      this.#write(
        replica,
        action === 'set' || action === 'delete' ? action : 'increment',
        other % 3 === 0 ? -1 : 1,
      );
    if (action === 'addAndCrash') replica.actor += 3;
    this.#messages.push({ ...replica });
  }

  syncAll(): void {
    for (const to of this.replicas) for (const from of this.replicas) receive(to, from);
  }

  valueOn({ record }: Replica): number | undefined {
    const bytes = visibleSibling(record, this.#nowMs)?.bytes;
    if (bytes === undefined) return undefined;
    return this.#type === counterType.score ? decodeScore(mapKey(bytes)) : Number(`${bytes}`);
  }

  /** The latest reset plus every increment that no reset has seen. */
  expectedOn({ known }: Replica): number | undefined {
    const writes = this.#writes.filter((write) => known.has(write));
    const resets = writes.filter(({ kind }) => kind !== 'increment');
    const counted = writes.filter((write) =>
      write.kind === 'increment'
        ? !resets.some(({ saw }) => saw.has(write))
        : write.kind === 'set' && write === resets.at(-1),
    );
    return counted.length === 0 ? undefined : counted.reduce((sum, { amount }) => sum + amount, 0);
  }

  #write(replica: Replica, kind: Write['kind'], sign: number): void {
    const type = this.#type;
    const amount = sign * 2 ** (this.#writes.length - (type === counterType.integer ? 0 : 3));
    const value = amount + (kind === 'increment' ? (this.valueOn(replica) ?? 0) : 0);
    const text = type === counterType.score ? encodeScore(value) : `${value}`;
    const next = plainSibling(this.#dotOf(replica), fromMapKey(text));
    const previous = winningSibling(replica.record.siblings);
    const reset = kind === 'delete' ? { ...next, kind: siblingKind.tombstone } : next;
    store(
      replica,
      kind === 'increment'
        ? asIncrement(next, previous, type, this.#nowMs, context)
        : asReset(reset, previous),
    );
    const write = { kind, amount, saw: replica.known };
    this.#writes.push(write);
    replica.known = new Set([...replica.known, write]);
  }

  #plan(isSynced: boolean): void {
    if (isSynced) this.syncAll();
    const reports = this.replicas.map(({ actor, record }) => ({
      counter: winningSibling(record.siblings)?.counter ?? emptyCounter,
      activeActors: [actor],
    }));
    this.#fold = planFold(reports, timestampFromMs(this.#nowMs));
  }

  #applyFold(replica: Replica): void {
    const shown = visibleSibling(replica.record, this.#nowMs);
    const folded = shown && this.#fold && asFolded(shown, 1, this.#fold);
    if (folded === undefined) return;
    store(replica, { ...folded, dot: this.#dotOf(replica) });
    this.#fold = undefined;
    this.folds += 1;
  }

  #dotOf({ actor }: Replica): Dot {
    return { actor, timestamp: timestampFromMs(this.#nowMs) };
  }
}

function store(replica: Replica, sibling: Sibling): void {
  const bytes = encodeRecord(putCoveringAll(replica.record, sibling));
  const expected = sibling.kind === siblingKind.value && (bytes[1] ?? 0) <= 10;
  if (expected && sibling.counter !== undefined)
    expect(overwriteTimestamp(bytes, encodeRecord(replica.record), 0), 'fast path').to.equal(
      sibling.order,
    );
  replica.record = decodeRecord(bytes);
}

function receive(to: Replica, from: Replica = to): void {
  to.record = mergeRecords(to.record, from.record);
  to.known = new Set([...to.known, ...from.known]);
}

describe('counter histories', () => {
  const { HISTORIES: runs = '500' } = process.env;
  for (const [name, type] of Object.entries(counterType)) {
    it(`count each ${name} increment once, unless a reset has seen it`, async () => {
      let folds = 0;
      const property = fc.property(steps, (schedule) => {
        const history = new History(type);
        const check = (replica: Replica): void =>
          void expect(history.valueOn(replica)).to.equal(history.expectedOn(replica));
        for (const [action, index, other] of schedule) {
          const replica = history.replicas[index] as Replica;
          history.step(action, replica, other);
          check(replica);
        }
        history.syncAll();
        history.replicas.forEach(check);
        folds += history.folds;
      });
      await fc.assert(property, { numRuns: Number(runs) });
      expect(folds).to.be.above(50);
    });
  }
});
