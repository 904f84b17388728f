import { expect } from 'chai';
import { winner } from '../../../lib/model/causal/visible.ts';
import type { Coordinator } from '../../../lib/replication/coordinator/common/coordinator.ts';
import { Gates } from '../../../lib/replication/coordinator/common/gates.ts';
import { peerKinds } from '../../../lib/replication/coordinator/common/peer-kinds.ts';
import { DigestReads } from '../../../lib/replication/coordinator/reads/digest-reads.ts';
import { ElementReads } from '../../../lib/replication/coordinator/reads/element-reads.ts';
import { decodeCommitWith } from '../../../lib/replication/transactions/parcel-messages.ts';
import { Parcels } from '../../../lib/replication/transactions/parcels.ts';
import { unitKinds } from '../../../lib/replication/transactions/peer-kinds.ts';
import { RingUnits } from '../../../lib/replication/transactions/ring-units.ts';
import type { Unit } from '../../../lib/replication/transactions/unit.ts';
import { decodeCommit, encodeLend } from '../../../lib/replication/transactions/unit-messages.ts';
import {
  UnitService,
  type UnitServicePorts,
} from '../../../lib/replication/transactions/unit-service.ts';
import type { Place } from '../../../lib/storage/records/place.ts';
import { join, type SmallNode, SmallWorld } from '../coordinator/small-world.ts';

const lateMs = 50;

function unitsOf({ parts, operations }: SmallNode): RingUnits {
  const reads = { records: new DigestReads(parts), elements: new ElementReads(parts) };
  const ports = {
    lent: new Gates(),
    apart: new Gates(),
    settled: operations.settled.bind(operations),
  };
  const parcels = new Parcels(parts, () => units);
  const units = new RingUnits(parts, reads, {} as Coordinator, { ...ports, parcels });
  return units;
}

/** Requests of this kind reach the node late. */
function holdUp(world: SmallWorld, { handlers }: SmallNode, kind: number, byMs: number): void {
  const answer = handlers.get(kind);
  handlers.set(kind, async (request) => {
    const body = Buffer.from(request.body);
    await new Promise<void>((settle) => world.time.timers().after(byMs, settle));
    return (await answer?.({ ...request, body })) ?? Buffer.alloc(0);
  });
}

const key = Buffer.from('k');

/** Where the key is, and whether a node decides on it. */
function placeOf(world: SmallWorld): { place: Place; decides: (node: SmallNode) => boolean } {
  const place = world.node('a').parts.locator.locate(0, key);
  const decides = ({ parts: { ring } }: SmallNode): boolean =>
    ring.coordinatorOf(place.slot) === ring.self;
  return { place, decides };
}

/** All nodes lend their keys, and store what others have decided. */
function serveAt(world: SmallWorld): void {
  for (const { parts, operations } of world.nodes.values()) {
    const ports = {
      lent: new Gates(),
      apart: new Gates(),
      settled: operations.settled.bind(operations),
    };
    new UnitService(parts, { refuse: () => {}, ...ports } as unknown as UnitServicePorts).start();
  }
}

/** A ring in which `old` is everywhere, and the first owner is storing `new`. */
async function withLateCopies(
  seed = 1,
): Promise<{ world: SmallWorld; first: SmallNode; place: Place }> {
  const world = await SmallWorld.of(seed, 'abc');
  const { place, decides } = placeOf(world);
  const first = [...world.nodes.values()].find(decides) as SmallNode;
  const set = (text: string): Promise<unknown> => {
    const update = { kind: 'set', bytes: Buffer.from(text), expireAtMs: 0 } as const;
    return Promise.resolve(first.operations.update(place, update, { w: 3, r: 2 }, undefined));
  };
  await world.time.run(set('old'));
  for (const node of world.nodes.values()) {
    if (node !== first) holdUp(world, node, peerKinds.replicateAll, lateMs);
  }
  first.rig.disk.slowness = 20;
  void set('new');
  return { world, first, place };
}

function shownBy({ coordinator }: Unit): string {
  const shown = coordinator.read(0, key) as { readonly bytes: Buffer } | undefined;
  return `it is ${shown?.bytes}`;
}

/** Each of these messages takes most of the time that a request may take. */
function slowDown(world: SmallWorld, ...kinds: readonly number[]): void {
  for (const node of world.nodes.values()) {
    const { timeoutMs } = node.parts.settings();
    for (const kind of kinds) holdUp(world, node, kind, 0.7 * timeoutMs);
  }
}

describe('a unit of work in a ring', () => {
  it('sees what the member has decided that lends a key, however near others are', async () => {
    for (let seed = 1; seed <= 12; seed += 1) {
      const { world, first } = await withLateCopies(seed);
      const node = world.node('abc'.charAt(seed % 3));
      if (node !== first) {
        const { parts, operations } = first;
        const ports = {
          lent: new Gates(),
          apart: new Gates(),
          settled: operations.settled.bind(operations),
        };
        const none = { refuse: () => {} } as unknown as UnitServicePorts;
        new UnitService(parts, { ...none, ...ports }).start();
        world.far.add(first.id);
        const told = unitsOf(node).run({ keys: [{ db: 0, key }] }, shownBy);
        expect(await world.time.run(Promise.resolve(told))).to.equal('it is new');
      }
      await world.end();
    }
  });

  it('decides on borrowed keys however long it takes to read them', async () => {
    const world = await SmallWorld.of(1, 'abc');
    const { decides } = placeOf(world);
    serveAt(world);
    slowDown(world, peerKinds.compare, peerKinds.read);
    const borrower = [...world.nodes.values()].find((node) => !decides(node)) as SmallNode;
    const told = unitsOf(borrower).run({ keys: [{ db: 0, key }] }, shownBy);
    expect(await world.time.run(Promise.resolve(told))).to.equal('it is undefined');
    await world.end();
  });

  it('has as much time to be stored as it had to get its keys', async () => {
    const world = await SmallWorld.of(1, 'abc');
    const { decides } = placeOf(world);
    serveAt(world);
    const first = [...world.nodes.values()].find(decides) as SmallNode;
    slowDown(world, peerKinds.compare, peerKinds.read, unitKinds.commit);
    const write = ({ coordinator }: Unit): string => {
      void coordinator.update(0, key, { kind: 'set', bytes: key, expireAtMs: 0 });
      return 'written';
    };
    const told = unitsOf(first).run({ keys: [{ db: 0, key }] }, write);
    expect(await world.time.run(Promise.resolve(told))).to.equal('written');
    await world.end();
  });

  it('waits for its turn for longer than one request may take', async () => {
    const world = await SmallWorld.of(1, 'abc');
    const { decides } = placeOf(world);
    serveAt(world);
    const first = [...world.nodes.values()].find(decides) as SmallNode;
    slowDown(world, peerKinds.compare, peerKinds.read);
    const units = unitsOf(first);
    const told = [1, 2].map(() => units.run({ keys: [{ db: 0, key }] }, shownBy));
    const both = ['it is undefined', 'it is undefined'];
    expect(await world.time.run(Promise.all(told))).to.deep.equal(both);
    await world.end();
  });

  it('gets no loan from a member that has given way to its node', async () => {
    const world = await SmallWorld.of(1, 'abc');
    const { place, decides } = placeOf(world);
    serveAt(world);
    const [first, other] = [...world.nodes.values()].sort(
      (a, b) => Number(decides(b)) - Number(decides(a)),
    ) as [SmallNode, SmallNode];
    const { ring, transport } = first.parts;
    const lender = ring.idOf(ring.numberOf(other.id) ?? -1);
    const asked = transport.call(lender, unitKinds.lend, encodeLend(1, [place]), lateMs);
    const told = Promise.resolve(asked).catch(({ message }) => message);
    expect(await world.time.run(told)).to.match(/does not coordinate at the moment/);
    await world.end();
  });

  it('runs twice for a key that follows from others, however many want the next one', async () => {
    const world = await SmallWorld.of(1, 'abc');
    const { decides } = placeOf(world);
    serveAt(world);
    const units = unitsOf([...world.nodes.values()].find(decides) as SmallNode);
    let runs = 0;
    const takeNext = ({ coordinator }: Unit): string => {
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

  it('shares one message to each owner with those of its turn, unless they are large', async () => {
    const world = await SmallWorld.of(1, 'abc');
    const { place, decides } = placeOf(world);
    serveAt(world);
    const nodes = [...world.nodes.values()];
    const units = unitsOf(nodes.find(decides) as SmallNode);
    const { handlers, parts } = nodes.find((node) => !decides(node)) as SmallNode;
    const store = handlers.get(unitKinds.commit);
    const recordCounts: number[] = [];
    handlers.set(unitKinds.commit, (request) => {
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
    expect(recordCounts.splice(0), 'the first has a turn of its own').to.deep.equal([1, 1]);
    const { siblings } = parts.replica.held(place, parts.replica.glance(place) as Buffer).record;
    expect(siblings.map(({ bytes }) => `${bytes}`)).to.deep.equal(['0123456789']);
    await appendAll(['x'.repeat(40_000), 'y', 'z']);
    expect(recordCounts).to.deep.equal([1, 1, 1]);
    await world.end();
  });

  it('shares that message also if it has taken something for its client', async () => {
    const world = await SmallWorld.of(1, 'abc');
    const { decides } = placeOf(world);
    serveAt(world);
    const nodes = [...world.nodes.values()];
    const units = unitsOf(nodes.find(decides) as SmallNode);
    const { handlers } = nodes.find((node) => !decides(node)) as SmallNode;
    const messages: string[] = [];
    for (const kind of [unitKinds.commitTaken, unitKinds.commitParcels]) {
      handlers.set(kind, ({ body }) => {
        const taken = decodeCommitWith(kind, body).parcels.flatMap((parcel) => parcel.taken);
        messages.push(taken.flatMap(({ elements }) => elements.map(({ name }) => name)).join(''));
        return Buffer.alloc(0);
      });
    }
    const needs = { keys: [{ db: 0, key }], r: 1, recipient: { expects: () => {} } };
    const names = [...'abcdef'];
    const filled = units.run(needs, (unit) => {
      for (const name of names) unit.elements(0, key, 'set').set(name, '');
    });
    await world.time.run(Promise.resolve(filled));
    const pops = names.map((name) =>
      units.run(needs, (unit) => {
        const members = unit.elements(0, key, 'set');
        members.take([{ name, value: '', hash: 0 }], () => members.delete(name));
      }),
    );
    await world.time.run(Promise.all(pops));
    expect(messages, 'the first has a turn of its own').to.deep.equal(['a', 'bcdef']);
    await world.end();
  });

  it('tells nothing, by an answer or an error, that W nodes do not hold', async () => {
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
        if (winner((await node.read(place)).siblings)?.bytes.toString() === 'new') holders += 1;
      }
      expect(holders).to.be.at.least(2);
      await world.end();
    }
  });

  it('brings other owners what it has read as it was, however much it writes', async () => {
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
      for (const kind of [peerKinds.compare, peerKinds.read]) holdUp(world, node, kind, lateMs);
      holdUp(world, node, peerKinds.replicateAll, 4 * lateMs);
    }
    // It comes while the unit reads its keys.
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
      held.add(winner((await node.read(place)).siblings)?.bytes.toString());
    }
    expect([...held]).to.deep.equal(['new']);
    await world.end();
  });

  it('is shown no element that W nodes do not hold, whatever becomes of the ring', async () => {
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
        for (const kind of [peerKinds.replicate, unitKinds.commit]) {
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

  it('goes to the new owners of its keys if it has not begun, and says so if it cannot', async () => {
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

  it('is held by the owners of both layouts if those hear of a change before it', async () => {
    const world = await SmallWorld.of(1, 'abc');
    const { place, decides } = placeOf(world);
    await world.come('d');
    for (const { parts, operations } of world.nodes.values()) {
      const ports = {
        lent: new Gates(),
        apart: new Gates(),
        settled: operations.settled.bind(operations),
      };
      new UnitService(parts, { refuse: () => {}, ...ports } as unknown as UnitServicePorts).start();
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
        if (winner((await node.read(place)).siblings)?.bytes.toString() === 'new') holders += 1;
      }
      expect(holders).to.be.at.least(2);
    }
    await world.end();
  });
});
