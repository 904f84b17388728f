import { expect } from 'chai';
import { RedisError } from '../../../lib/base/errors.ts';
import { peerKinds } from '../../../lib/cluster/transport/peer-messages.ts';
import { winningSibling } from '../../../lib/model/causal/visibility.ts';
import { encodeLeaseRequest } from '../../../lib/replication/locks/lease-messages.ts';
import { decodeCommits } from '../../../lib/replication/replicator/commit-messages.ts';
import type {
  Transaction,
  TransactionManager,
} from '../../../lib/replication/transactions/transaction.ts';
import type { RecordKey } from '../../../lib/storage/records/record-key.ts';
import { setMutation } from '../../storage/replica/replica-harness.ts';
import {
  joinChange,
  ReplicationHarness,
  type ReplicationTestNode,
} from '../replication-harness.ts';
import { executeOn, outcomeOf, ownersOf, setTo } from './pipeline-harness.ts';

const lateMs = 50;
const readKinds = [peerKinds.checkLeaves, peerKinds.compare, peerKinds.read];

function transactionsOf({ operations }: ReplicationTestNode): TransactionManager {
  return operations.transactions;
}

/** Delays the node's handling of requests of this kind. */
function delayRequests(
  harness: ReplicationHarness,
  { handlers }: ReplicationTestNode,
  kind: number,
  byMs: number,
): void {
  const handler = handlers.get(kind);
  handlers.set(kind, async (request) => {
    const body = Buffer.from(request.body);
    await new Promise<void>((settle) => harness.time.timers().after(byMs, settle));
    return (await handler?.({ ...request, body })) ?? Buffer.alloc(0);
  });
}

const key = Buffer.from('k');

/** Returns the test key's record key, and a predicate that identifies its coordinator. */
function locateKey(harness: ReplicationHarness): {
  recordKey: RecordKey;
  isCoordinator: (node: ReplicationTestNode) => boolean;
} {
  const recordKey = harness.node('a').deps.locator.locate(0, key);
  const isCoordinator = ({ deps: { ring } }: ReplicationTestNode): boolean =>
    ring.coordinatorOf(recordKey.slot) === ring.self;
  return { recordKey, isCoordinator };
}

function coordinatorAndPeer(harness: ReplicationHarness) {
  const { isCoordinator } = locateKey(harness);
  return [...harness.nodes.values()].sort(
    (a, b) => Number(isCoordinator(b)) - Number(isCoordinator(a)),
  ) as [ReplicationTestNode, ReplicationTestNode];
}

/** Creates a ring in which all owners have `old` and the coordinator is still writing `new`. */
async function withSlowReplication(
  seed = 1,
): Promise<{ harness: ReplicationHarness; first: ReplicationTestNode; recordKey: RecordKey }> {
  const harness = await ReplicationHarness.of(seed, 'abc');
  const { recordKey, isCoordinator } = locateKey(harness);
  const first = [...harness.nodes.values()].find(isCoordinator) as ReplicationTestNode;
  const set = (text: string): Promise<unknown> => {
    const update = { kind: 'set', bytes: Buffer.from(text), expireAtMs: 0 } as const;
    return executeOn(first, recordKey, update, { w: 3 });
  };
  await harness.time.run(set('old'));
  for (const node of harness.nodes.values()) {
    if (node !== first) delayRequests(harness, node, peerKinds.commit, lateMs);
  }
  first.replicaHarness.disk.slowness = 20;
  void set('new');
  return { harness, first, recordKey };
}

function readValue({ coordinator }: Transaction): string {
  const shown = coordinator.read(0, key) as { readonly bytes: Buffer } | undefined;
  return `it is ${shown?.bytes}`;
}

/** Delays requests of these kinds by most of the request timeout. */
function slowDown(harness: ReplicationHarness, ...kinds: readonly number[]): void {
  for (const node of harness.nodes.values()) {
    const { timeoutMs } = node.deps.settings();
    for (const kind of kinds) delayRequests(harness, node, kind, 0.7 * timeoutMs);
  }
}

describe('a ring transaction', () => {
  it('sees the latest write of the lease grantor even when other owners are nearer', async () => {
    for (let seed = 1; seed <= 12; seed += 1) {
      const { harness, first } = await withSlowReplication(seed);
      const node = harness.node('abc'.charAt(seed % 3));
      if (node !== first) {
        harness.slow.add(first.id);
        const result = transactionsOf(node).run({ keys: [{ db: 0, key }] }, readValue);
        expect(await harness.time.run(Promise.resolve(result))).to.equal('it is new');
      }
      await harness.end();
    }
  });

  it('is granted a lease only after the grantor has stored its earlier writes', async () => {
    const harness = await ReplicationHarness.of(1, 'abc');
    const { recordKey } = locateKey(harness);
    const [first, holder] = coordinatorAndPeer(harness);
    const write = (text: string) => first.deps.replica.mutate(recordKey, setMutation(text));
    await harness.time.run(write('cached'));
    first.replicaHarness.disk.slowness = 200;
    let isStored = false;
    void Promise.resolve(write('new')).then(() => {
      isStored = true;
    });
    const request = encodeLeaseRequest(1, [recordKey]);
    await harness.time.run(
      holder.deps.transport.call(first.id, peerKinds.acquireLease, request, 1000),
    );
    expect(isStored).to.equal(true);
    await harness.end();
  });

  it('keeps its lease during a slow quorum read', async () => {
    const harness = await ReplicationHarness.of(1, 'abc');
    const { isCoordinator } = locateKey(harness);
    slowDown(harness, ...readKinds);
    const leaseHolder = [...harness.nodes.values()].find(
      (node) => !isCoordinator(node),
    ) as ReplicationTestNode;
    const result = transactionsOf(leaseHolder).run({ keys: [{ db: 0, key }] }, readValue);
    expect(await harness.time.run(Promise.resolve(result))).to.equal('it is undefined');
    await harness.end();
  });

  it('gets a fresh timeout for its commit after a slow read', async () => {
    const harness = await ReplicationHarness.of(1, 'abc');
    const { isCoordinator } = locateKey(harness);
    const first = [...harness.nodes.values()].find(isCoordinator) as ReplicationTestNode;
    slowDown(harness, ...readKinds, peerKinds.commit);
    const write = ({ coordinator }: Transaction): string => {
      void coordinator.update(0, key, { kind: 'set', bytes: key, expireAtMs: 0 });
      return 'written';
    };
    const result = transactionsOf(first).run({ keys: [{ db: 0, key }] }, write);
    expect(await harness.time.run(Promise.resolve(result))).to.equal('written');
    await harness.end();
  });

  it('can stay queued for longer than one request timeout', async () => {
    const harness = await ReplicationHarness.of(1, 'abc');
    const { isCoordinator } = locateKey(harness);
    const first = [...harness.nodes.values()].find(isCoordinator) as ReplicationTestNode;
    slowDown(harness, ...readKinds);
    const transactions = transactionsOf(first);
    const result = [1, 2].map(() => transactions.run({ keys: [{ db: 0, key }] }, readValue));
    const both = ['it is undefined', 'it is undefined'];
    expect(await harness.time.run(Promise.all(result))).to.deep.equal(both);
    await harness.end();
  });

  it('is refused a lease by a member that regards the requester as the coordinator', async () => {
    const harness = await ReplicationHarness.of(1, 'abc');
    const { recordKey } = locateKey(harness);
    const [first, other] = coordinatorAndPeer(harness);
    const { ring, transport } = first.deps;
    const grantor = ring.idOf(ring.numberOf(other.id) ?? -1);
    const asked = transport.call(
      grantor,
      peerKinds.acquireLease,
      encodeLeaseRequest(1, [recordKey]),
      lateMs,
    );
    const result = Promise.resolve(asked).catch(({ message }) => message);
    expect(await harness.time.run(result)).to.match(/does not coordinate at the moment/);
    await harness.end();
  });

  it('needs at most two runs to discover a dependent key, even with many competing workers', async () => {
    const harness = await ReplicationHarness.of(1, 'abc');
    const { isCoordinator } = locateKey(harness);
    const transactions = transactionsOf(
      [...harness.nodes.values()].find(isCoordinator) as ReplicationTestNode,
    );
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
      transactions.run({ keys: [{ db: 0, key }] }, takeNext),
    );
    const result = await harness.time.run(Promise.all(workers));
    expect(new Set(result).size).to.equal(10);
    expect(result).not.to.include('taken');
    expect(runs).to.be.at.most(2 * 10);
    await harness.end();
  });

  it('shares one commit message per owner with the rest of its batch, unless the writes are large', async () => {
    const harness = await ReplicationHarness.of(1, 'abc');
    harness.isUnfenced = true;
    const { recordKey, isCoordinator } = locateKey(harness);
    const nodes = [...harness.nodes.values()];
    const transactions = transactionsOf(nodes.find(isCoordinator) as ReplicationTestNode);
    const { handlers, deps } = nodes.find((node) => !isCoordinator(node)) as ReplicationTestNode;
    const store = handlers.get(peerKinds.commit);
    const commitCounts: number[] = [];
    handlers.set(peerKinds.commit, (request) => {
      commitCounts.push(decodeCommits(request.body).length);
      return store?.(request) ?? Buffer.alloc(0);
    });
    const appendAll = (texts: readonly string[]) => {
      const result = texts.map((text) =>
        transactions.run({ keys: [{ db: 0, key }], w: 3 }, ({ coordinator }) => {
          void coordinator.update(0, key, { kind: 'append', bytes: Buffer.from(text) });
        }),
      );
      return harness.time.run(Promise.all(result));
    };
    await appendAll([...'0123456789']);
    expect(commitCounts.splice(0), 'the first transaction runs in its own batch').to.deep.equal([
      1, 9,
    ]);
    const { siblings } = deps.replica.decodeRow(
      recordKey,
      deps.replica.peek(recordKey) as Buffer,
    ).record;
    expect(siblings.map(({ bytes }) => `${bytes}`)).to.deep.equal(['0123456789']);
    await appendAll(['x'.repeat(40_000), 'y', 'z']);
    expect(commitCounts).to.deep.equal([1, 1, 1]);
    await harness.end();
  });

  it('shares a commit message with its batch even if it popped elements', async () => {
    const harness = await ReplicationHarness.of(1, 'abc');
    harness.isUnfenced = true;
    const { isCoordinator } = locateKey(harness);
    const nodes = [...harness.nodes.values()];
    const transactions = transactionsOf(nodes.find(isCoordinator) as ReplicationTestNode);
    const { handlers } = nodes.find((node) => !isCoordinator(node)) as ReplicationTestNode;
    const messages: string[] = [];
    const store = handlers.get(peerKinds.commit);
    handlers.set(peerKinds.commit, (request) => {
      const taken = decodeCommits(request.body).flatMap(({ pop }) => pop?.popped ?? []);
      if (taken.length > 0)
        messages.push(taken.flatMap(({ elements }) => elements.map(({ name }) => name)).join(''));
      return store?.(request) ?? Buffer.alloc(0);
    });
    const needs = { keys: [{ db: 0, key }], w: 3, recipient: { addPop: () => {} } };
    const names = [...'abcdef'];
    const filled = transactions.run(needs, (txn) => {
      for (const name of names) txn.elements(0, key, 'set').set(name, '');
    });
    await harness.time.run(Promise.resolve(filled));
    const pops = names.map((name) =>
      transactions.run(needs, (txn) => {
        const members = txn.elements(0, key, 'set');
        members.pop([{ name, value: '' }], () => members.delete(name));
      }),
    );
    await harness.time.run(Promise.all(pops));
    expect(messages, 'the first transaction runs in its own batch').to.deep.equal(['a', 'bcdef']);
    await harness.end();
  });

  it('does not reveal a value in a reply or an error until W nodes hold it', async () => {
    const needs = { keys: [{ db: 0, key }], r: undefined, w: undefined };
    for (const fails of [false, true]) {
      const { harness, first, recordKey } = await withSlowReplication();
      const result = transactionsOf(first).run(needs, (txn) => {
        if (fails) throw new Error(readValue(txn));
        return readValue(txn);
      });
      const answer = await harness.time.run(
        Promise.resolve(result).catch((error: Error) => error.message),
      );
      expect(answer).to.equal('it is new');
      let holders = 0;
      for (const node of harness.nodes.values()) {
        if (winningSibling((await node.read(recordKey)).siblings)?.bytes.toString() === 'new')
          holders += 1;
      }
      expect(holders).to.be.at.least(2);
      await harness.end();
    }
  });

  it('writes back the value of a failed commit before revealing it', async () => {
    const harness = await ReplicationHarness.of(1, 'abc');
    harness.isUnfenced = true;
    const { recordKey } = locateKey(harness);
    const [first, ...others] = ownersOf(harness, recordKey);
    let isRefusing = true;
    for (const node of others) {
      for (const kind of [peerKinds.commit, peerKinds.replicate]) {
        const handler = node.handlers.get(kind);
        node.handlers.set(kind, (request) => {
          if (isRefusing) throw new RedisError('MISCONF the disk is full');
          return handler?.(request) ?? Buffer.alloc(0);
        });
      }
      // Background read repair must not be what delivers the value in time.
      delayRequests(harness, node, peerKinds.replicate, lateMs);
    }
    const countCopies = async (): Promise<number> => {
      const records = await Promise.all(others.map((node) => node.read(recordKey)));
      return records.filter(({ siblings }) => siblings.length > 0).length;
    };
    const write = outcomeOf(() => executeOn(first, recordKey, setTo('new')));
    expect(await harness.time.run(write)).to.match(/^UNCERTAIN/);
    expect(await countCopies()).to.equal(0);
    isRefusing = false;
    const result = transactionsOf(first).run({ keys: [{ db: 0, key }] }, readValue);
    expect(await harness.time.run(Promise.resolve(result))).to.equal('it is new');
    expect(await countCopies()).to.be.at.least(1);
    await harness.end();
  });

  it('writes back an intact copy of a value that it read, even after writing many other keys', async () => {
    const harness = await ReplicationHarness.of(1, 'abc');
    const { recordKey, isCoordinator } = locateKey(harness);
    const first = [...harness.nodes.values()].find(isCoordinator) as ReplicationTestNode;
    const writeLocally = (text: string) => first.deps.replica.mutate(recordKey, setMutation(text));
    await harness.time.run(writeLocally('an older one'));
    // A further write reaches only the coordinator, while its quorum read is repairing the key.
    let isWritten = false;
    for (const node of harness.nodes.values()) {
      delayRequests(harness, node, peerKinds.replicate, lateMs);
      const repair = node.handlers.get(peerKinds.replicate);
      node.handlers.set(peerKinds.replicate, (request) => {
        if (!isWritten) void writeLocally('new');
        isWritten = true;
        return repair?.(request) ?? Buffer.alloc(0);
      });
    }
    const others = Array.from({ length: 1500 }, (_, number) => Buffer.from(`k${number}`));
    const keys = [key, ...others].map((name) => ({ db: 0, key: name }));
    const result = transactionsOf(first).run({ keys }, (txn) => {
      const bytes = Buffer.alloc(1000, '~');
      for (const other of others) {
        void txn.coordinator.update(0, other, { kind: 'set', bytes, expireAtMs: 0 });
      }
      return readValue(txn);
    });
    expect(await harness.time.run(Promise.resolve(result))).to.equal('it is new');
    await harness.time.advance(lateMs);
    const held = new Set<string | undefined>();
    for (const node of harness.nodes.values()) {
      held.add(winningSibling((await node.read(recordKey)).siblings)?.bytes.toString());
    }
    expect([...held]).to.deep.equal(['new']);
    await harness.end();
  });

  it('does not return an element until W nodes hold it, even during a layout change', async () => {
    for (const isChanging of [false, true]) {
      const harness = await ReplicationHarness.of(1, 'abc');
      const { isCoordinator } = locateKey(harness);
      const first = [...harness.nodes.values()].find(isCoordinator) as ReplicationTestNode;
      const transactions = transactionsOf(first);
      const needs = { keys: [{ db: 0, key }] };
      const set = (name: string) =>
        Promise.resolve(
          transactions.run(needs, (txn) => txn.elements(0, key, 'hash').set(name, 'v')),
        );
      await harness.time.run(set('there'));
      if (isChanging) {
        await harness.addNode('d');
        await harness.adopt(harness.next(joinChange('d')));
      }
      for (const node of harness.nodes.values()) {
        for (const kind of [peerKinds.replicate, peerKinds.commit]) {
          delayRequests(harness, node, kind, 4 * lateMs);
        }
      }
      const completed: string[] = [];
      const recordCompletion = (name: string, answer: unknown) =>
        Promise.resolve(answer).then(() => completed.push(name));
      const result = [recordCompletion('written', set('f'))];
      await harness.time.advance(lateMs);
      const read = transactions.run(needs, (txn) => txn.elements(0, key, 'hash').get('f'));
      result.push(recordCompletion('read', read));
      await harness.time.run(Promise.all(result));
      expect(await read).to.equal('v');
      expect(completed, `the ring is changing: ${isChanging}`).to.deep.equal(['written', 'read']);
      await harness.end();
    }
  });

  it('is forwarded if the node does not own its keys, or fails if it cannot be forwarded', async () => {
    const harness = await ReplicationHarness.of(1, 'abcd');
    const recordKey = harness.node('a').deps.locator.locate(0, key);
    const others = [...harness.nodes.values()].filter((node) => !node.owns(recordKey));
    expect(others).to.have.length(1);
    const transactions = transactionsOf(others[0] as ReplicationTestNode);
    const mustNotRun = (): never => {
      throw new Error('it runs');
    };
    const needs = { keys: [{ db: 0, key }] };
    const remote = { encode: () => Buffer.from('it went on'), decode: String };
    const result = transactions.run<string>(
      { ...needs, remote, recipient: { addPop: () => {} } },
      mustNotRun,
    );
    expect(await harness.time.run(Promise.resolve(result))).to.equal('it went on');
    const refused = outcomeOf(() => transactions.run(needs, mustNotRun));
    expect(await harness.time.run(refused)).to.match(/does not coordinate/);
    await harness.end();
  });

  it('reaches W in both layouts when the other owners learn of a layout change first', async () => {
    const harness = await ReplicationHarness.of(1, 'abc');
    const { recordKey, isCoordinator } = locateKey(harness);
    await harness.addNode('d');
    const first = [...harness.nodes.values()].find(isCoordinator) as ReplicationTestNode;
    const names = 'abcd'.replace(first.name, '');
    await harness.adopt(harness.next(joinChange('d')), names);
    const update = { kind: 'set', bytes: Buffer.from('new'), expireAtMs: 0 } as const;
    const result = transactionsOf(first).run({ keys: [{ db: 0, key }] }, ({ coordinator }) => {
      void coordinator.update(0, key, update);
      return 'stored';
    });
    expect(await harness.time.run(Promise.resolve(result))).to.equal('stored');
    for (const owners of first.deps.ring.ownerSets(recordKey.slot)) {
      let holders = 0;
      for (const owner of owners) {
        const node = harness.nodes.get(first.deps.ring.idOf(owner)) as ReplicationTestNode;
        if (winningSibling((await node.read(recordKey)).siblings)?.bytes.toString() === 'new')
          holders += 1;
      }
      expect(holders).to.be.at.least(2);
    }
    await harness.end();
  });
});

describe('a transaction that is run again', () => {
  let harness: ReplicationHarness;
  let transactions: TransactionManager;

  beforeEach(async () => {
    harness = await ReplicationHarness.of(1, 'abc');
    transactions = transactionsOf(harness.node('a'));
  });
  afterEach(() => harness.end());

  it('discovers thousands of undeclared keys in a few runs', async () => {
    const keys = Array.from({ length: 10_000 }, (_, index) => Buffer.from(`{job}:${index}`));
    let runs = 0;
    const found = transactions.run({ keys: [] }, ({ coordinator }) => {
      runs += 1;
      return keys.filter((name) => coordinator.read(0, name) !== undefined).length;
    });
    expect(await harness.time.run(found)).to.equal(0);
    expect(runs).to.be.within(2, 7);
  });

  it('gives each command its own step results when earlier commands take more steps', async () => {
    const result = transactions.run({ keys: [] }, (txn) => {
      txn.nextCommand();
      void txn.coordinator.read(0, key);
      const first = txn.isSpeculative ? [] : [txn.once(() => 'a'), txn.once(() => 'b')];
      txn.nextCommand();
      return [...first, txn.memoize('letter', () => 'c')];
    });
    expect(await harness.time.run(result)).to.deep.equal(['a', 'b', 'c']);
  });
});
