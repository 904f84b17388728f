import { expect } from 'chai';
import fc from 'fast-check';
import { CodecError } from '../../../lib/base/byte-reader.ts';
import { PeerError } from '../../../lib/cluster/transport/transport.ts';
import { slotCount } from '../../../lib/model/ring/slots.ts';
import { coordinatorKinds } from '../../../lib/replication/coordinator/common/peer-kinds.ts';
import {
  decodeTransferPage,
  decodeTransferRequest,
  encodeTransferPage,
  encodeTransferRequest,
  type TransferPage,
  transferStartSlot,
} from '../../../lib/replication/handoff/transfer-messages.ts';
import { anyRecord, anyStamp, closeRecord } from '../../model/causal/arbitraries.ts';
import { placeOf } from '../../storage/replica/replica-rig.ts';
import { idOf, join, SmallWorld } from '../coordinator/small-world.ts';

const somePlace = fc.tuple(fc.string(), fc.nat(2)).map(([name, db]) => placeOf(name, db));

const somePage: fc.Arbitrary<TransferPage> = fc.record({
  flushStamps: fc.array(fc.oneof(fc.constant(0), anyStamp), { maxLength: 16 }),
  next: fc.option(
    somePlace.map(({ storageKey }) => storageKey),
    { nil: undefined },
  ),
  records: fc.array(fc.record({ recordKey: somePlace, record: anyRecord }), { maxLength: 5 }),
});

function plain({ flushStamps, next, records }: TransferPage) {
  return {
    flushStamps,
    next: next?.toString('hex'),
    records: records.map(({ recordKey: place, record }) => ({
      key: place.storageKey.toString('hex'),
      slot: place.slot,
      record,
    })),
  };
}

describe('transfer messages', () => {
  it('round-trip requests and pages', () => {
    fc.assert(
      fc.property(somePage, (page) => {
        expect(plain(decodeTransferPage(encodeTransferPage(page)))).to.deep.equal(plain(page));
      }),
    );
    fc.assert(
      fc.property(fc.nat(), fc.nat(slotCount - 1), somePlace, (version, from, { storageKey }) => {
        for (const behind of [undefined, storageKey]) {
          const slots = { from, to: slotCount };
          const first = transferStartSlot(slots, behind);
          const known = Array.from({ length: slotCount - first }, (_, at) => ({
            low: at,
            high: -1 - at,
          }));
          const hashes = from % 2 === 0 ? [] : known;
          const request = { version, slots, resumeAfter: behind, hashes };
          expect(decodeTransferRequest(encodeTransferRequest(request))).to.deep.equal(request);
        }
      }),
      { numRuns: 20 },
    );
  });

  it('are rejected if they are truncated or have an invalid slot range', () => {
    fc.assert(
      fc.property(somePage, fc.nat(), (page, cut) => {
        const bytes = encodeTransferPage(page);
        const part = bytes.subarray(0, cut % bytes.length);
        expect(() => decodeTransferPage(part)).to.throw(Error);
      }),
    );
    for (const slots of [
      { from: 5, to: 5 },
      { from: 0, to: slotCount + 1 },
    ]) {
      const bytes = encodeTransferRequest({
        version: 1,
        slots,
        resumeAfter: undefined,
        hashes: [],
      });
      expect(() => decodeTransferRequest(bytes)).to.throw(CodecError, 'invalid slot range');
    }
  });
});

describe('TransferService', () => {
  const [record] = fc.sample(
    closeRecord().filter(({ siblings }) => siblings.length > 0),
    { numRuns: 1, seed: 1 },
  );
  const all = { from: 0, to: slotCount };

  async function ask(world: SmallWorld, name: string, version: number): Promise<TransferPage> {
    const body = encodeTransferRequest({ version, slots: all, resumeAfter: undefined, hashes: [] });
    const { transport } = world.node('d').parts;
    const answer = transport.call(idOf(name), coordinatorKinds.transfer, body, 1000);
    return decodeTransferPage(await world.time.run(answer));
  }

  async function failure(work: Promise<unknown>): Promise<string> {
    return work.then(
      () => 'none',
      (error: unknown) => (error instanceof PeerError ? error.message : String(error)),
    );
  }

  it('serves records and flush timestamps only after adopting the requested layout', async () => {
    const world = await SmallWorld.of(1, 'abc');
    const a = world.node('a');
    await a.absorb(placeOf('k', 1), record ?? { vv: [], siblings: [] });
    await a.rig.run(a.rig.replica.flush([2], 77));
    await world.come('d');
    expect(await failure(ask(world, 'a', 2))).to.equal(
      'ERR this node has not adopted layout 2; its newest layout is 1',
    );
    await world.adopt(world.next(join('d')), 'a');
    const page = await ask(world, 'a', 2);
    expect(page.flushStamps).to.deep.equal([0, 0, 77]);
    expect(page.records.map(({ recordKey: place }) => place.id)).to.deep.equal([
      placeOf('k', 1).id,
    ]);
    await world.end();
  });

  it('rejects non-members, and slots that it does not own in the oldest layout', async () => {
    const world = await SmallWorld.of(1, 'ab', { n: 1, w: 1 });
    await world.come('d');
    expect(await failure(ask(world, 'a', 1))).to.equal(
      'ERR the requesting node is not a member of layout 1',
    );
    await world.adopt(world.next(join('d')), 'a');
    const reason = await failure(ask(world, 'a', 2));
    expect(reason).to.match(/^ERR this node does not own partition \d+ in layout 1$/);
    await world.end();
  });
});
