import { expect } from 'chai';
import { emptyBytes } from '../../../lib/base/bytes.ts';
import { StoreError } from '../../../lib/base/errors.ts';
import { PopStore, type StoredPop } from '../../../lib/replication/pops/pop-store.ts';
import { keyFamilies, numberedKey } from '../../../lib/storage/engine/keys.ts';
import { encodeMetadataRow } from '../../../lib/storage/engine/node-metadata.ts';
import { KeyLocator } from '../../../lib/storage/records/record-key.ts';
import { StoreHarness } from '../../storage/engine/store-harness.ts';

const recordKey = new KeyLocator(Buffer.alloc(16)).locate(0, Buffer.from('queue'));
const firstKey = numberedKey(keyFamilies.pop, 0, emptyBytes);

const createPop = (number: number): StoredPop => ({
  number,
  timestamp: 7,
  popped: [{ recordKey, kind: 'list', elements: [{ name: 'a', value: `job\xff${number}` }] }],
});

describe('PopStore', () => {
  let harness: StoreHarness;
  let stored: PopStore;

  /** Crashes and restarts the store, and returns the recovered pops. */
  async function restart(): Promise<readonly StoredPop[]> {
    await harness.run(harness.store.readable());
    harness.crash('process');
    await harness.start();
    stored = new PopStore({ store: harness.store, system: harness.time.system() });
    return harness.run(stored.read());
  }

  const recoveredIds = async (): Promise<number[]> => (await restart()).map(({ number }) => number);
  const sealed = (body: Buffer) =>
    encodeMetadataRow(firstKey, body, harness.time.system().hashes.crc32);

  beforeEach(async () => {
    harness = new StoreHarness(1);
    await restart();
  });

  it('keeps pops across restarts until they are removed', async () => {
    for (const number of [1, 2, 3]) stored.add(createPop(number));
    stored.remove(1);
    stored.add(createPop(4));
    stored.remove(2);
    expect(await recoveredIds()).to.have.members([3, 4]);
    for (const number of [5, 6, 7]) stored.add(createPop(number));
    stored.remove(4);
    expect(await recoveredIds()).to.have.members([3, 5, 6, 7]);
  });

  it('reads format version 1', async () => {
    const body = '01000000000009000000000000070e6432d3a499ad4f0005717565756504010161056a6f62ff39';
    await harness.run(harness.store.write([sealed(Buffer.from(body, 'hex'))]));
    const [found] = await restart();
    expect(found).to.include({ number: 9, timestamp: 7 });
    expect(found?.popped.map((one) => [one.recordKey.id, one.kind, one.elements])).to.deep.equal([
      [recordKey.id, 'list', [{ name: 'a', value: 'job\xff9' }]],
    ]);
  });

  it('rejects a newer format version', async () => {
    await harness.run(harness.store.write([sealed(Buffer.of(2))]));
    const error = await restart().catch((thrown: unknown) => thrown);
    expect(error)
      .to.be.instanceOf(StoreError)
      .with.property('detail', 'unacknowledged pop format 2');
  });

  it('skips a corrupt row and recovers the other pops', async () => {
    for (const number of [1, 2]) stored.add(createPop(number));
    await harness.run(harness.store.write([{ ...sealed(emptyBytes), row: Buffer.from('rotten') }]));
    expect(await recoveredIds()).to.deep.equal([2]);
  });
});
