import { expect } from 'chai';
import { noop } from '../../../lib/base/maybe-promise.ts';
import { plainSibling } from '../../../lib/model/causal/record.ts';
import type { Dot } from '../../../lib/model/causal/version-vector.ts';
import { elementRecordKey, type RecordKey } from '../../../lib/storage/records/record-key.ts';
import { ReplicaHarness, recordKeyOf } from './replica-harness.ts';

describe('cached elements of a key that this replica has only seen as a string', () => {
  const meta = recordKeyOf('k');
  const elementDot = { actor: 2, timestamp: 2 };
  let harness: ReplicaHarness;

  function receive(recordKey: RecordKey, dot: Dot, ...seen: Dot[]) {
    const record = { vv: [dot, ...seen], siblings: [plainSibling(dot, Buffer.from('v'))] };
    return harness.run(harness.replica.staging.merge([{ recordKey, record }], noop, 'peer'));
  }

  const receiveElement = () =>
    receive(elementRecordKey(meta, 'hash', Buffer.from('f')), elementDot);
  const receiveString = (...seen: Dot[]) => receive(meta, { actor: 1, timestamp: 3 }, ...seen);
  const cachedCount = () => harness.replica.elements.collections.peek(meta)?.size;

  beforeEach(async () => {
    harness = await ReplicaHarness.started(1);
    await receive(meta, { actor: 1, timestamp: 1 });
    const { replica } = harness;
    await harness.run(replica.elements.collections.loadHidden(meta, replica.peek(meta)));
  });

  afterEach(() => harness.end());

  it('are dropped by a string that supersedes them', async () => {
    await receiveElement();
    await receiveString(elementDot);
    expect(cachedCount()).to.equal(0);
  });

  it('are ignored if they arrive after that string', async () => {
    await receiveString(elementDot);
    await receiveElement();
    expect(cachedCount()).to.equal(0);
  });

  it('survive a concurrent string', async () => {
    await receiveElement();
    await receiveString();
    expect(cachedCount()).to.equal(1);
  });
});
