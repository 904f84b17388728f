import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { Deferred } from '../../../lib/base/maybe-promise.ts';
import { decodeAcceptorRow } from '../../../lib/replication/ordered/acceptor-store.ts';
import {
  decodeOrderedMessage,
  decodeOrderedResponse,
  encodeOrderedMessage,
  encodeOrderedResponse,
} from '../../../lib/replication/ordered/ordered-messages.ts';
import { Proposer, type ProposerDeps } from '../../../lib/replication/ordered/proposer.ts';
import { ReceiptLog } from '../../../lib/replication/ordered/receipt-log.ts';
import { root } from '../../support/root.ts';
import { sampleMessages, sampleProposal, sampleReceipts, sampleResponses } from './samples.ts';

describe('the formats of ordered commit', () => {
  const fixture = JSON.parse(readFileSync(join(root, 'spec/fixtures/ordered-commit-v1'), 'utf8'));
  const stored = (name: string): Buffer[] =>
    fixture[name].map((hex: string) => Buffer.from(hex, 'hex'));

  it('reads and writes the messages of version 1', () => {
    expect(stored('messages').map(decodeOrderedMessage)).to.deep.equal(sampleMessages);
    expect(sampleMessages.map(encodeOrderedMessage)).to.deep.equal(stored('messages'));
    expect(stored('responses').map(decodeOrderedResponse)).to.deep.equal(sampleResponses);
    expect(sampleResponses.map(encodeOrderedResponse)).to.deep.equal(stored('responses'));
  });

  it('reads the rows of version 1, and names an unknown version', () => {
    expect(stored('rows').map((row, at) => decodeAcceptorRow(at * 2000, row))).to.deep.equal([
      { ceiling: 9 },
      { ranks: new Array(8).fill({ layout: 3, ballot: 4 }) },
      { proposal: sampleProposal },
    ]);
    expect(() => decodeAcceptorRow(0, Buffer.of(2))).to.throw('unknown version 2');
  });
});

describe('ReceiptLog', () => {
  it('finds a receipt until it is evicted, and then admits the gap', () => {
    const log = new ReceiptLog(0, 100_000);
    const id = { origin: 7, sequence: 9 };
    log.add(sampleReceipts, 10);
    expect(log.find([id], 0)).to.deep.equal(sampleReceipts);
    expect(log.find([{ ...id, origin: 8 }], 0)).to.have.length(0);
    log.add(Buffer.alloc(14 * 5000), 20);
    expect(log.find([id], 0)).to.have.length(0);
    expect(log.completeSinceMs).to.equal(10);
  });
});

describe('Proposer', () => {
  it('wins slots that it does not own when their owners have promised different ballots', async () => {
    // Member 1 owns slot 0, and member 2 owns slot 1.
    const promised = [5, 0];
    const voters = [[[1]], [[2]]];
    const deps = {
      self: 0,
      system: { clock: { monotonicMs: () => 0 }, timers: { after: () => undefined } },
      acceptor: { core: { floor: 0, promised: () => 0 } },
      layout: () => 1,
      votersOf: (slot: number) => voters[slot],
      call: (member: number, { claim }: { claim: { ballots: number[] } }) => {
        const slot = member - 1;
        const ballot = claim.ballots[slot] ?? 0;
        const isHigher = ballot > (promised[slot] ?? 0);
        if (isHigher) promised[slot] = ballot;
        const response = new Deferred();
        response.resolve(
          isHigher
            ? { status: 'vote', memoryMs: 0, slots: [], proposals: [] }
            : {
                status: 'preempted',
                floor: 0,
                promised: promised.map((n, at) => (at === slot ? n : 0)),
              },
        );
        return response;
      },
    };
    const proposer = new Proposer(deps as unknown as ProposerDeps);
    const elect = () =>
      proposer.elect({ slots: [0, 1], retriedSlots: [], lookUps: [], lookBackMs: 0 });
    expect(await elect().catch(() => 'preempted')).to.equal('preempted');
    expect((await elect()).claim.ballots).to.deep.equal([6, 6]);
  });
});
