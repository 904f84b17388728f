import type {
  OrderedMessage,
  OrderedResponse,
} from '../../../lib/replication/ordered/ordered-messages.ts';
import { encodePayload } from '../../../lib/replication/ordered/payload.ts';

export const sampleReceipts = Buffer.from('0000000000070000000000090001ff', 'hex');
export const sampleSection = {
  id: 77,
  receipts: sampleReceipts,
  pops: Buffer.alloc(0),
  transactions: Buffer.from('rows'),
};
const claim = { layout: 3, slots: [5, 16_383], ballots: [1, 2 ** 40] };
export const sampleProposal = {
  ...claim,
  id: 77,
  hiddenSlots: [5],
  payload: encodePayload(sampleSection),
};

export const sampleMessages: readonly OrderedMessage[] = [
  { settled: [1, 2], request: { op: 'settle' } },
  {
    settled: [],
    request: {
      op: 'prepare',
      claim,
      isRepeated: true,
      retriedSlots: [5],
      lookUps: [{ origin: 7, sequence: 9 }],
      lookBackMs: 250,
    },
  },
  { settled: [], request: { op: 'confirm', claim } },
  { settled: [3], request: { op: 'accept', proposal: sampleProposal, isDecisive: true } },
  { settled: [], request: { op: 'learn', layout: 3, id: 77, proposal: undefined } },
  { settled: [], request: { op: 'recover', claim, proposals: [sampleProposal, sampleProposal] } },
];

export const sampleResponses: readonly OrderedResponse[] = [
  { status: 'ok' },
  { status: 'preempted', floor: 8, promised: [9, 10] },
  {
    status: 'vote',
    hasHashes: true,
    mayHaveLost: false,
    memoryMs: 900,
    slots: [{ layout: 3, ballot: 4, low: -1, high: 2, quietMs: 60 }],
    proposals: [{ isChosen: false, proposal: sampleProposal }],
    receipts: sampleReceipts,
  },
];
