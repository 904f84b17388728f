import { expect } from 'chai';
import * as fc from 'fast-check';
import { CodecError } from '../../../lib/base/byte-reader.ts';
import { peerKinds } from '../../../lib/cluster/transport/peer-messages.ts';
import { PeerError } from '../../../lib/cluster/transport/transport.ts';
import { slotCount } from '../../../lib/model/ring/slots.ts';
import {
  decodeTransferPage,
  decodeTransferRequest,
  encodeTransferPage,
  encodeTransferRequest,
  type TransferPage,
  transferStartSlot,
} from '../../../lib/replication/handoff/transfer-messages.ts';
import { anyRecord, anyTimestamp, smallRecord } from '../../model/causal/arbitraries.ts';
import { recordKeyOf } from '../../storage/replica/replica-harness.ts';
import { joinChange, nodeIdOf, ReplicationHarness } from '../replication-harness.ts';

const anyRecordKey = fc.tuple(fc.string(), fc.nat(2)).map(([name, db]) => recordKeyOf(name, db));

const anyPage: fc.Arbitrary<TransferPage> = fc.record({
  flushTimestamps: fc.array(fc.oneof(fc.constant(0), anyTimestamp), { maxLength: 16 }),
  next: fc.option(
    anyRecordKey.map(({ storageKey }) => storageKey),
    { nil: undefined },
  ),
  records: fc.array(fc.record({ recordKey: anyRecordKey, record: anyRecord }), { maxLength: 5 }),
});

function plain({ flushTimestamps, next, records }: TransferPage) {
  return {
    flushTimestamps: flushTimestamps,
    next: next?.toString('hex'),
    records: records.map(({ recordKey, record }) => ({
      key: recordKey.storageKey.toString('hex'),
      slot: recordKey.slot,
      record,
    })),
  };
}

describe('transfer messages', () => {
  it('round-trip requests and pages', async () => {
    await fc.assert(
      fc.property(anyPage, (page) => {
        expect(plain(decodeTransferPage(encodeTransferPage(page)))).to.deep.equal(plain(page));
      }),
    );
    await fc.assert(
      fc.property(
        fc.nat(),
        fc.nat(slotCount - 1),
        anyRecordKey,
        (version, from, { storageKey }) => {
          for (const resumeAfter of [undefined, storageKey]) {
            const slots = { from, to: slotCount };
            const first = transferStartSlot(slots, resumeAfter);
            const known = Array.from({ length: slotCount - first }, (_, at) => ({
              low: at,
              high: -1 - at,
            }));
            const hashes = from % 2 === 0 ? [] : known;
            const request = { version, slots, resumeAfter, hashes };
            expect(decodeTransferRequest(encodeTransferRequest(request))).to.deep.equal(request);
          }
        },
      ),
      { numRuns: 20 },
    );
  });

  it('are rejected if they are truncated or have an invalid slot range', async () => {
    await fc.assert(
      fc.property(anyPage, fc.nat(), (page, cut) => {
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

const [record] = await fc.sample(
  smallRecord().filter(({ siblings }) => siblings.length > 0),
  { numRuns: 1, seed: 1 },
);

describe('TransferService', () => {
  const all = { from: 0, to: slotCount };

  async function requestPage(
    harness: ReplicationHarness,
    name: string,
    version: number,
  ): Promise<TransferPage> {
    const body = encodeTransferRequest({ version, slots: all, resumeAfter: undefined, hashes: [] });
    const { transport } = harness.node('d').deps;
    const response = transport.call(nodeIdOf(name), peerKinds.transfer, body, 1000);
    return decodeTransferPage(await harness.time.run(response));
  }

  async function failure(work: Promise<unknown>): Promise<string> {
    return work.then(
      () => 'none',
      (error: unknown) => (error instanceof PeerError ? error.message : String(error)),
    );
  }

  it('serves records and flush timestamps only after adopting the requested layout', async () => {
    const harness = await ReplicationHarness.of(1, 'abc');
    const a = harness.node('a');
    await a.mergeRecord(recordKeyOf('k', 1), record ?? { vv: [], siblings: [] });
    await a.replicaHarness.run(a.replicaHarness.replica.flush([2], 77));
    await harness.addNode('d');
    expect(await failure(requestPage(harness, 'a', 2))).to.equal(
      'ERR this node has not adopted layout 2; its newest layout is 1',
    );
    await harness.adopt(harness.next(joinChange('d')), 'a');
    const page = await requestPage(harness, 'a', 2);
    expect(page.flushTimestamps).to.deep.equal([0, 0, 77]);
    expect(page.records.map(({ recordKey }) => recordKey.id)).to.deep.equal([
      recordKeyOf('k', 1).id,
    ]);
    await harness.end();
  });

  it('rejects non-members, and slots that it does not own in the oldest layout', async () => {
    const harness = await ReplicationHarness.of(1, 'ab', { n: 1, w: 1 });
    await harness.addNode('d');
    expect(await failure(requestPage(harness, 'a', 1))).to.equal(
      'ERR the requesting node is not a member of layout 1',
    );
    await harness.adopt(harness.next(joinChange('d')), 'a');
    const reason = await failure(requestPage(harness, 'a', 2));
    expect(reason).to.match(/^ERR this node does not own partition \d+ in layout 1$/);
    await harness.end();
  });
});
