import { expect } from 'chai';
import { winningSibling } from '../../../lib/model/causal/visible.ts';
import type { Coordinator } from '../../../lib/replication/coordinator/common/coordinator.ts';
import { SlotLocks } from '../../../lib/replication/coordinator/common/gates.ts';
import { coordinatorKinds } from '../../../lib/replication/coordinator/common/peer-kinds.ts';
import { DigestReads } from '../../../lib/replication/coordinator/reads/digest-reads.ts';
import { ElementReads } from '../../../lib/replication/coordinator/reads/element-reads.ts';
import { decodeCommitWithPops } from '../../../lib/replication/transactions/parcel-messages.ts';
import { UnackedPops } from '../../../lib/replication/transactions/parcels.ts';
import { transactionKinds } from '../../../lib/replication/transactions/peer-kinds.ts';
import { RingTransactionManager } from '../../../lib/replication/transactions/ring-units.ts';
import type { Transaction } from '../../../lib/replication/transactions/unit.ts';
import {
  decodeCommit,
  encodeLeaseRequest,
} from '../../../lib/replication/transactions/unit-messages.ts';
import {
  TransactionService,
  type TransactionServiceResources,
} from '../../../lib/replication/transactions/unit-service.ts';
import type { RecordKey } from '../../../lib/storage/records/place.ts';
import { join, type SmallNode, SmallWorld } from '../coordinator/small-world.ts';

const lateMs = 50;

function unitsOf({ parts, operations }: SmallNode): RingTransactionManager {
  const reads = { records: new DigestReads(parts), elements: new ElementReads(parts) };
  const ports = {
    txnLocks: new SlotLocks(),
    legacyLocks: new SlotLocks(),
    settled: operations.settled.bind(operations),
  };
  const unackedPops = new UnackedPops(parts, () => units);
  const units = new RingTransactionManager(parts, reads, {} as Coordinator, {
    ...ports,
    unackedPops,
  });
  return units;
}

/** Delays the node's handling of requests of this kind. */
function holdUp(world: SmallWorld, { handlers }: SmallNode, kind: number, byMs: number): void {
  const answer = handlers.get(kind);
  handlers.set(kind, async (request) => {
    const body = Buffer.from(request.body);
    await new Promise<void>((settle) => world.time.timers().after(byMs, settle));
    return (await answer?.({ ...request, body })) ?? Buffer.alloc(0);
  });
}

const key = Buffer.from('k');

/** Returns the test key's record key, and a predicate that identifies its coordinator. */
function placeOf(world: SmallWorld): { place: RecordKey; decides: (node: SmallNode) => boolean } {
  const place = world.node('a').parts.locator.locate(0, key);
  const decides = ({ parts: { ring } }: SmallNode): boolean =>
    ring.coordinatorOf(place.slot) === ring.self;
  return { place, decides };
}

/** Starts the lease and commit service on every node. */
function serveAt(world: SmallWorld): void {
  for (const { parts, operations } of world.nodes.values()) {
    const ports = {
      txnLocks: new SlotLocks(),
      legacyLocks: new SlotLocks(),
      settled: operations.settled.bind(operations),
    };
    new TransactionService(parts, {
      checkAllowed: () => {},
      ...ports,
    } as unknown as TransactionServiceResources).start();
  }
}

/** Creates a ring in which all owners have `old` and the coordinator is still writing `new`. */
async function withLateCopies(
  seed = 1,
): Promise<{ world: SmallWorld; first: SmallNode; place: RecordKey }> {
  const world = await SmallWorld.of(seed, 'abc');
  const { place, decides } = placeOf(world);
  const first = [...world.nodes.values()].find(decides) as SmallNode;
  const set = (text: string): Promise<unknown> => {
    const update = { kind: 'set', bytes: Buffer.from(text), expireAtMs: 0 } as const;
    return Promise.resolve(first.operations.update(place, update, { w: 3, r: 2 }, undefined));
  };
  await world.time.run(set('old'));
  for (const node of world.nodes.values()) {
    if (node !== first) holdUp(world, node, coordinatorKinds.replicateAll, lateMs);
  }
  first.rig.disk.slowness = 20;
  void set('new');
  return { world, first, place };
}

function shownBy({ coordinator }: Transaction): string {
  const shown = coordinator.read(0, key) as { readonly bytes: Buffer } | undefined;
  return `it is ${shown?.bytes}`;
}

/** Delays requests of these kinds by most of the request timeout. */
function slowDown(world: SmallWorld, ...kinds: readonly number[]): void {
  for (const node of world.nodes.values()) {
    const { timeoutMs } = node.parts.settings();
    for (const kind of kinds) holdUp(world, node, kind, 0.7 * timeoutMs);
  }
}

describe('a ring transaction', () => {
  it('sees the latest write of the lease grantor even when other owners are nearer', async () => {
    for (let seed = 1; seed <= 12; seed += 1) {
      const { world, first } = await withLateCopies(seed);
      const node = world.node('abc'.charAt(seed % 3));
      if (node !== first) {
        const { parts, operations } = first;
        const ports = {
          txnLocks: new SlotLocks(),
          legacyLocks: new SlotLocks(),
          settled: operations.settled.bind(operations),
        };
        const none = { checkAllowed: () => {} } as unknown as TransactionServiceResources;
        new TransactionService(parts, { ...none, ...ports }).start();
        world.far.add(first.id);
        const told = unitsOf(node).run({ keys: [{ db: 0, key }] }, shownBy);
        expect(await world.time.run(Promise.resolve(told))).to.equal('it is new');
      }
      await world.end();
    }
  });

  it('keeps its lease during a slow quorum read', async () => {
    const world = await SmallWorld.of(1, 'abc');
    const { decides } = placeOf(world);
    serveAt(world);
    slowDown(world, coordinatorKinds.compare, coordinatorKinds.read);
    const borrower = [...world.nodes.values()].find((node) => !decides(node)) as SmallNode;
    const told = unitsOf(borrower).run({ keys: [{ db: 0, key }] }, shownBy);
    expect(await world.time.run(Promise.resolve(told))).to.equal('it is undefined');
    await world.end();
  });

  it('gets a fresh timeout for its commit after a slow read', async () => {
    const world = await SmallWorld.of(1, 'abc');
    const { decides } = placeOf(world);
    serveAt(world);
    const first = [...world.nodes.values()].find(decides) as SmallNode;
    slowDown(world, coordinatorKinds.compare, coordinatorKinds.read, transactionKinds.commit);
    const write = ({ coordinator }: Transaction): string => {
      void coordinator.update(0, key, { kind: 'set', bytes: key, expireAtMs: 0 });
      return 'written';
    };
    const told = unitsOf(first).run({ keys: [{ db: 0, key }] }, write);
    expect(await world.time.run(Promise.resolve(told))).to.equal('written');
    await world.end();
  });

  it('can stay queued for longer than one request timeout', async () => {
    const world = await SmallWorld.of(1, 'abc');
    const { decides } = placeOf(world);
    serveAt(world);
    const first = [...world.nodes.values()].find(decides) as SmallNode;
    slowDown(world, coordinatorKinds.compare, coordinatorKinds.read);
    const units = unitsOf(first);
    const told = [1, 2].map(() => units.run({ keys: [{ db: 0, key }] }, shownBy));
    const both = ['it is undefined', 'it is undefined'];
    expect(await world.time.run(Promise.all(told))).to.deep.equal(both);
    await world.end();
  });

  it('is refused a lease by a member that regards the requester as the coordinator', async () => {
    const world = await SmallWorld.of(1, 'abc');
    const { place, decides } = placeOf(world);
    serveAt(world);
    const [first, other] = [...world.nodes.values()].sort(
      (a, b) => Number(decides(b)) - Number(decides(a)),
    ) as [SmallNode, SmallNode];
    const { ring, transport } = first.parts;
    const lender = ring.idOf(ring.numberOf(other.id) ?? -1);
    const asked = transport.call(
      lender,
      transactionKinds.acquireLease,
      encodeLeaseRequest(1, [place]),
      lateMs,
    );
    const told = Promise.resolve(asked).catch(({ message }) => message);
    expect(await world.time.run(told)).to.match(/does not coordinate at the moment/);
    await world.end();
  });

  it('needs at most two runs to discover a dependent key, even with many competing workers', async () => {
    const world = await SmallWorld.of(1, 'abc');
    const { decides } = placeOf(world);
    serveAt(world);
    const units = unitsOf([...world.nodes.values()].find(decides) as SmallNode);
    let runs = 0;
    const takeNext = ({ coordinator }: Transaction): string => {
      runs += 1;
      const last = coordinator.read(0, key) as { readonly bytes: Buffer } | undefined;
      const next = Buffer.from(`${last?.bytes ?? ''}n`);
      const isTaken = coordinator.read(0, next) !== undefined;
      for (const written of [key, next]) {
        void coordinator.update(0, written, { kind: 'set', bytes: next, expireAtMs: 0 });
      }
      return isTaken ? 'taken' : next.toString();
    };
    const workers = Array.from({ length: 10 }, () =>
      units.run({ keys: [{ db: 0, key }] }, takeNext),
    );
    const told = await world.time.run(Promise.all(workers));
    expect(new Set(told).size).to.equal(10);
    expect(told).not.to.include('taken');
    expect(runs).to.be.at.most(2 * 10);
    await world.end();
  });

  it('shares one commit message per owner with the rest of its batch, unless the writes are large', async () => {
    const world = await SmallWorld.of(1, 'abc');
    const { place, decides } = placeOf(world);
    serveAt(world);
    const nodes = [...world.nodes.values()];
    const units = unitsOf(nodes.find(decides) as SmallNode);
    const { handlers, parts } = nodes.find((node) => !decides(node)) as SmallNode;
    const store = handlers.get(transactionKinds.commit);
    const recordCounts: number[] = [];
    handlers.set(transactionKinds.commit, (request) => {
      recordCounts.push(decodeCommit(request.body).records.length);
      return store?.(request) ?? Buffer.alloc(0);
    });
    const appendAll = (texts: readonly string[]) => {
      const told = texts.map((text) =>
        units.run({ keys: [{ db: 0, key }], w: 3 }, ({ coordinator }) => {
          void coordinator.update(0, key, { kind: 'append', bytes: Buffer.from(text) });
        }),
      );
      return world.time.run(Promise.all(told));
    };
    await appendAll([...'0123456789']);
    expect(recordCounts.splice(0), 'the first transaction runs in its own batch').to.deep.equal([
      1, 1,
    ]);
    const { siblings } = parts.replica.decodeRow(place, parts.replica.peek(place) as Buffer).record;
    expect(siblings.map(({ bytes }) => `${bytes}`)).to.deep.equal(['0123456789']);
    await appendAll(['x'.repeat(40_000), 'y', 'z']);
    expect(recordCounts).to.deep.equal([1, 1, 1]);
    await world.end();
  });

  it('shares a commit message with its batch even if it popped elements', async () => {
    const world = await SmallWorld.of(1, 'abc');
    const { decides } = placeOf(world);
    serveAt(world);
    const nodes = [...world.nodes.values()];
    const units = unitsOf(nodes.find(decides) as SmallNode);
    const { handlers } = nodes.find((node) => !decides(node)) as SmallNode;
    const messages: string[] = [];
    for (const kind of [transactionKinds.commitWithPop, transactionKinds.commitWithPops]) {
      handlers.set(kind, ({ body }) => {
        const taken = decodeCommitWithPops(kind, body).pops.flatMap((parcel) => parcel.popped);
        messages.push(taken.flatMap(({ elements }) => elements.map(({ name }) => name)).join(''));
        return Buffer.alloc(0);
      });
    }
    const needs = { keys: [{ db: 0, key }], r: 1, recipient: { addPop: () => {} } };
    const names = [...'abcdef'];
    const filled = units.run(needs, (unit) => {
      for (const name of names) unit.elements(0, key, 'set').set(name, '');
    });
    await world.time.run(Promise.resolve(filled));
    const pops = names.map((name) =>
      units.run(needs, (unit) => {
        const members = unit.elements(0, key, 'set');
        members.pop([{ name, value: '', hash: 0 }], () => members.delete(name));
      }),
    );
    await world.time.run(Promise.all(pops));
    expect(messages, 'the first transaction runs in its own batch').to.deep.equal(['a', 'bcdef']);
    await world.end();
  });

  it('does not reveal a value in a reply or an error until W nodes hold it', async () => {
    const needs = { keys: [{ db: 0, key }], r: undefined, w: undefined };
    for (const fails of [false, true]) {
      const { world, first, place } = await withLateCopies();
      const told = unitsOf(first).run(needs, (unit) => {
        if (fails) throw new Error(shownBy(unit));
        return shownBy(unit);
      });
      const answer = await world.time.run(
        Promise.resolve(told).catch((error: Error) => error.message),
      );
      expect(answer).to.equal('it is new');
      let holders = 0;
      for (const node of world.nodes.values()) {
        if (winningSibling((await node.read(place)).siblings)?.bytes.toString() === 'new')
          holders += 1;
      }
      expect(holders).to.be.at.least(2);
      await world.end();
    }
  });

  it('writes back an intact copy of a value that it read, even after writing many other keys', async () => {
    const world = await SmallWorld.of(1, 'abc');
    const { place, decides } = placeOf(world);
    serveAt(world);
    const first = [...world.nodes.values()].find(decides) as SmallNode;
    const set = (text: string): Promise<unknown> => {
      const update = { kind: 'set', bytes: Buffer.from(text), expireAtMs: 0 } as const;
      return Promise.resolve(first.operations.update(place, update, { w: 3, r: 2 }, undefined));
    };
    await world.time.run(set('an older one'));
    for (const node of world.nodes.values()) {
      for (const kind of [coordinatorKinds.compare, coordinatorKinds.read])
        holdUp(world, node, kind, lateMs);
      holdUp(world, node, coordinatorKinds.replicateAll, 4 * lateMs);
    }
    // This write arrives while the transaction is reading its keys.
    world.time.timers().after(lateMs / 2, () => void set('new'));
    const others = Array.from({ length: 1500 }, (_, number) => Buffer.from(`k${number}`));
    const keys = [key, ...others].map((name) => ({ db: 0, key: name }));
    const told = unitsOf(first).run({ keys }, (unit) => {
      const bytes = Buffer.alloc(1000, '~');
      for (const other of others) {
        void unit.coordinator.update(0, other, { kind: 'set', bytes, expireAtMs: 0 });
      }
      return shownBy(unit);
    });
    expect(await world.time.run(Promise.resolve(told))).to.equal('it is new');
    const held = new Set<string | undefined>();
    for (const node of world.nodes.values()) {
      held.add(winningSibling((await node.read(place)).siblings)?.bytes.toString());
    }
    expect([...held]).to.deep.equal(['new']);
    await world.end();
  });

  it('does not return an element until W nodes hold it, even during a layout change', async () => {
    for (const isChanging of [false, true]) {
      const world = await SmallWorld.of(1, 'abc');
      const { decides } = placeOf(world);
      serveAt(world);
      const first = [...world.nodes.values()].find(decides) as SmallNode;
      const units = unitsOf(first);
      const needs = { keys: [{ db: 0, key }] };
      const set = (name: string) =>
        Promise.resolve(units.run(needs, (unit) => unit.elements(0, key, 'hash').set(name, 'v')));
      await world.time.run(set('there'));
      if (isChanging) {
        await world.come('d');
        await world.adopt(world.next(join('d')));
      }
      for (const node of world.nodes.values()) {
        for (const kind of [coordinatorKinds.replicate, transactionKinds.commit]) {
          holdUp(world, node, kind, 4 * lateMs);
        }
      }
      const answers: string[] = [];
      const note = (name: string, answer: unknown) =>
        Promise.resolve(answer).then(() => answers.push(name));
      const told = [note('written', set('f'))];
      await world.time.advance(lateMs);
      const read = units.run(needs, (unit) => unit.elements(0, key, 'hash').get('f'));
      told.push(note('read', read));
      await world.time.run(Promise.all(told));
      expect(await read).to.equal('v');
      expect(answers, `the ring is changing: ${isChanging}`).to.deep.equal(['written', 'read']);
      await world.end();
    }
  });

  it('is rerouted if the node does not own its keys, or fails if it cannot be rerouted', async () => {
    const world = await SmallWorld.of(1, 'abcd');
    const place = world.node('a').parts.locator.locate(0, key);
    const others = [...world.nodes.values()].filter((node) => !node.owns(place));
    expect(others).to.have.length(1);
    const units = unitsOf(others[0] as SmallNode);
    const begins = (): never => {
      throw new Error('it runs');
    };
    const needs = { keys: [{ db: 0, key }] };
    const told = units.run<string>(needs, begins, () => 'it went on');
    expect(await world.time.run(Promise.resolve(told))).to.equal('it went on');
    const refused = Promise.resolve(units.run(needs, begins)).catch(String);
    expect(await world.time.run(refused)).to.match(/does not coordinate/);
    await world.end();
  });

  it('reaches W in both layouts when the other owners learn of a layout change first', async () => {
    const world = await SmallWorld.of(1, 'abc');
    const { place, decides } = placeOf(world);
    await world.come('d');
    for (const { parts, operations } of world.nodes.values()) {
      const ports = {
        txnLocks: new SlotLocks(),
        legacyLocks: new SlotLocks(),
        settled: operations.settled.bind(operations),
      };
      new TransactionService(parts, {
        checkAllowed: () => {},
        ...ports,
      } as unknown as TransactionServiceResources).start();
    }
    const first = [...world.nodes.values()].find(decides) as SmallNode;
    const names = 'abcd'.replace(first.name, '');
    await world.adopt(world.next(join('d')), names);
    const update = { kind: 'set', bytes: Buffer.from('new'), expireAtMs: 0 } as const;
    const told = unitsOf(first).run({ keys: [{ db: 0, key }] }, ({ coordinator }) => {
      void coordinator.update(0, key, update);
      return 'stored';
    });
    expect(await world.time.run(Promise.resolve(told))).to.equal('stored');
    for (const owners of first.parts.ring.ownerSets(place.slot)) {
      let holders = 0;
      for (const owner of owners) {
        const node = world.nodes.get(first.parts.ring.idOf(owner)) as SmallNode;
        if (winningSibling((await node.read(place)).siblings)?.bytes.toString() === 'new')
          holders += 1;
      }
      expect(holders).to.be.at.least(2);
    }
    await world.end();
  });
});
