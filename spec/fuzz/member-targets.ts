/** Fuzz targets for the peer handshake, discovery, gossip and layout agreement messages. */

import { CodecError } from '../../lib/base/byte-reader.ts';
import { StoreError } from '../../lib/base/errors.ts';
import {
  decodeGossipMessage,
  encodeBucketDigests,
  encodeBucketEntries,
  encodeGossipUpdate,
  encodeRumour,
  type GossipMessage,
} from '../../lib/cluster/gossip/gossip-messages.ts';
import {
  decodeMemberEntry,
  encodeMemberEntry,
  type MemberEntry,
} from '../../lib/cluster/gossip/member-entry.ts';
import {
  type BallotReply,
  type BallotRequest,
  type BallotState,
  decodeBallotReply,
  decodeBallotRequest,
  decodeBallotState,
  encodeBallotReply,
  encodeBallotRequest,
  encodeBallotState,
} from '../../lib/cluster/membership/ballot-messages.ts';
import {
  decodeDiscoveryReply,
  decodeDiscoveryRequest,
  encodeDiscoveryReply,
  encodeDiscoveryRequest,
} from '../../lib/cluster/membership/discovery-messages.ts';
import { IdentityError } from '../../lib/cluster/membership/identity.ts';
import {
  decodeIntroduction,
  decodeJoinRequest,
  decodeRingOffer,
  encodeIntroduction,
  encodeJoinRequest,
  encodeRingOffer,
  type Introduction,
  type JoinRequest,
} from '../../lib/cluster/membership/introduction.ts';
import type { RingMembership } from '../../lib/cluster/membership/ring-rows.ts';
import {
  decodeRingTable,
  encodeRingTable,
  type RingTable,
} from '../../lib/cluster/membership/ring-table.ts';
import {
  decodeSentinelStatus,
  encodeSentinelStatus,
} from '../../lib/cluster/sentinel/sentinel-status.ts';
import { decodeVitals, encodeVitals } from '../../lib/cluster/status/node-vitals.ts';
import {
  AcceptorHandshake,
  DiallerHandshake,
  type HandshakeParty,
  type HandshakeStep,
} from '../../lib/cluster/transport/handshake.ts';
import { advertiseProtocol } from '../../lib/cluster/transport/peer-protocol.ts';
import {
  decodeImportMessage,
  decodeSavedImport,
  defaultOptions,
  encodeImportState,
  type ImportMessage,
  initialProgress,
  noImport,
  type SavedImport,
} from '../../lib/commands/replicaof/import-state.ts';
import { decodeLayout, encodeLayout } from '../../lib/model/ring/layout.ts';
import {
  decodeLeaseResponse,
  encodeLeaseResponse,
} from '../../lib/replication/locks/lease-messages.ts';
import { decodeAcceptorRow } from '../../lib/replication/ordered/acceptor-store.ts';
import {
  decodeOrderedMessage,
  decodeOrderedResponse,
  encodeOrderedMessage,
  encodeOrderedResponse,
} from '../../lib/replication/ordered/ordered-messages.ts';
import { decodePayload } from '../../lib/replication/ordered/payload.ts';
import { decodeReceipts } from '../../lib/replication/ordered/receipt-log.ts';
import { healthyVitals, troubledVitals } from '../cluster/status/samples.ts';
import { memberId } from '../model/ring/arbitraries.ts';
import {
  sampleMessages,
  sampleProposal,
  sampleReceipts,
  sampleResponses,
} from '../replication/ordered/samples.ts';
import {
  generateArray,
  hashes,
  ringKey,
  sampleLayout,
  sampleMemberInfo,
  sampleMembers,
} from './samples.ts';
import { codecTarget, type FuzzTarget, tamperProofTarget } from './target.ts';

function party(index: number): HandshakeParty {
  const [nodeId, nonce] = [Buffer.alloc(20, index), Buffer.alloc(16, index)];
  return {
    nodeId,
    nonce: advertiseProtocol(nonce, 2),
    minProtocol: 1,
    clusterName: 'carts',
    secrets: ['secret', 'other'],
    hashes,
  };
}

const dialler = new DiallerHandshake(party(1));
const acceptor = new AcceptorHandshake(party(2), () => 77);
const hello = dialler.opening();
const challenge = acceptor.receive(hello).send;
const response = dialler.receive(challenge).send;

function verifyChallenge(bytes: Buffer): HandshakeStep | undefined {
  const step = new DiallerHandshake(party(1)).receive(bytes);
  return step.kind === 'more' && step.send.length > 0 ? step : undefined;
}

function verifyResponse(bytes: Buffer): HandshakeStep | undefined {
  const other = new AcceptorHandshake(party(2), () => 77);
  other.receive(hello);
  const step = other.receive(bytes);
  return step.kind === 'done' ? step : undefined;
}

function entryOf(index: number): MemberEntry {
  const cloneNonces = generateArray(index % 4, (twin) => twin + 1);
  return {
    id: memberId(index),
    incarnation: 2 ** 20,
    state: 'suspect',
    info: sampleMemberInfo,
    nonce: 5,
    cloneNonces,
  };
}

function rumoursOf(count: number) {
  return generateArray(count, (index) => ({
    entry: entryOf(index),
    accusers: generateArray(index % 4, memberId),
  }));
}

function newsOf(count: number): GossipMessage {
  const [digest, fingerprint] = [Buffer.alloc(8, 1), Buffer.alloc(8, 2)];
  return { kind: 'news', digest, fingerprint, rumours: rumoursOf(count) };
}

function encodeMessage(message: GossipMessage): Buffer {
  if (message.kind === 'buckets') return encodeBucketDigests(message.digests);
  const rumours = message.rumours.map(encodeRumour);
  if (message.kind === 'entries') return encodeBucketEntries(message.buckets, rumours);
  return encodeGossipUpdate(message.digest, message.fingerprint, rumours);
}

function tableOf(members: number, partitions = 16): RingTable {
  const layouts = [sampleLayout(members, partitions, 7), sampleLayout(1, partitions, 8)];
  return { layouts, reading: 7, pending: [0, 3, 15], members: sampleMembers(members) };
}

function proposalOf(members: number) {
  const layout = sampleLayout(members, 16, 7);
  return { id: Buffer.alloc(8, 3), layout, members: sampleMembers(members) };
}

const ballot = { round: 3, node: memberId(1) };
const requests: readonly BallotRequest[] = [
  { kind: 'prepare', version: 7, ballot },
  { kind: 'accept', version: 7, vote: { ballot, value: proposalOf(2) } },
  { kind: 'decided', version: 7, proposal: proposalOf(5) },
];
const replies: readonly BallotReply[] = [
  { kind: 'yes', accepted: undefined },
  { kind: 'yes', accepted: { ballot, value: proposalOf(4) } },
  { kind: 'no', round: 300 },
  { kind: 'newer' },
  { kind: 'older' },
];
const states: readonly BallotState[] = [
  { version: 7, promised: ballot, accepted: undefined },
  { version: 7, promised: ballot, accepted: { ballot, value: proposalOf(3) } },
];

const settings = {
  clusterName: 'carts',
  partitions: 16,
  databases: 16,
  n: 3,
  colocatedPrefixes: '',
};
const ringState = { tag: Buffer.alloc(8, 9), listsYou: true, removedYou: false };

export const memberTargets: readonly FuzzTarget[] = [
  {
    name: 'hello',
    corpus: [hello],
    errors: [],
    read: (bytes) => new AcceptorHandshake(party(2), () => 77).receive(bytes),
  },
  tamperProofTarget('challenge', [challenge], verifyChallenge),
  tamperProofTarget('response', [response], verifyResponse),
  codecTarget<Introduction>('introduction', {
    values: [undefined, ringState].map((ring) => ({
      ...{
        info: sampleMemberInfo,
        bootstrap: true,
        ring,
        expectedMember: memberId(1),
        yourHost: 'here',
      },
    })),
    write: encodeIntroduction,
    read: decodeIntroduction,
  }),
  codecTarget<RingMembership>('offer', {
    values: [1, 4].map((count) => ({
      identity: {
        ...settings,
        nodeId: Buffer.alloc(20, 1),
        ringKey,
        ...(count > 1 && { regionId: 7 }),
      },
      ring: tableOf(count),
    })),
    write: encodeRingOffer,
    read: decodeRingOffer,
    errors: [CodecError, IdentityError],
  }),
  codecTarget<JoinRequest>('join', {
    values: [
      {
        id: memberId(1),
        info: sampleMemberInfo,
        settings,
        given: ['databases'],
        replace: 'a node',
        isOutdated: true,
      },
      {
        id: memberId(1),
        info: sampleMemberInfo,
        settings: { ...settings, colocatedPrefixes: 'bull:*:' },
        given: ['colocated-prefixes'],
        replace: '',
      },
    ],
    write: encodeJoinRequest,
    read: decodeJoinRequest,
  }),
  codecTarget('discovery request', {
    values: [true, false].map((isProposal) => ({ isProposal, address: { host: '::1', port: 1 } })),
    write: encodeDiscoveryRequest,
    read: decodeDiscoveryRequest,
  }),
  codecTarget('discovery reply', {
    values: [true, false].map((flag) => ({
      isAvailable: flag,
      contacts: ['', 'ab'.repeat(20)].map((id) => ({
        id,
        address: { host: 'n1', port: 16_379 },
        isRequired: flag,
      })),
    })),
    write: encodeDiscoveryReply,
    read: decodeDiscoveryReply,
  }),
  codecTarget('entry of a member', {
    values: generateArray(4, entryOf),
    write: encodeMemberEntry,
    read: decodeMemberEntry,
  }),
  codecTarget<GossipMessage>('gossip', {
    values: [
      newsOf(0),
      newsOf(5),
      { kind: 'buckets', digests: Buffer.alloc(512, 5) },
      { kind: 'entries', buckets: [0, 63], rumours: rumoursOf(3) },
    ],
    write: encodeMessage,
    read: decodeGossipMessage,
    sized: newsOf,
  }),
  codecTarget('request of a ballot', {
    values: requests,
    write: encodeBallotRequest,
    read: decodeBallotRequest,
  }),
  codecTarget('answer in a ballot', {
    values: replies,
    write: encodeBallotReply,
    read: decodeBallotReply,
  }),
  codecTarget('state of a ballot', {
    values: states,
    write: encodeBallotState,
    read: decodeBallotState,
  }),
  codecTarget<ImportMessage>('import message', {
    values: [
      { record: noImport, requestsEnd: true, progress: initialProgress },
      {
        record: { ...noImport, caveat: 'unchecked' },
        requestsEnd: true,
        end: { id: 7, mode: 'force' },
        refusal: { id: 6, error: 'ERR no' },
        size: { usedBytes: 9, limitBytes: 8, evicts: true, evictedKeys: 1 },
      },
    ],
    write: encodeImportState,
    read: decodeImportMessage,
  }),
  codecTarget<SavedImport>('import state', {
    values: [
      {
        ring: 'ab',
        record: noImport,
        options: defaultOptions,
        checkpoint: { replicationId: 'f', offset: 9, db: 1 },
      },
    ],
    write: encodeImportState,
    read: decodeSavedImport,
  }),
  codecTarget('Sentinel status', {
    values: [true, false].map((flag) => ({
      ...{ run: 7, sequence: 300, epoch: 2, masterId: memberId(1) },
      ...{ isEligible: flag, seesMaster: !flag },
      ports: { sentinel: 26_379, sentinelTls: 0, replica: 65_535, replicaTls: 1 },
    })),
    write: encodeSentinelStatus,
    read: decodeSentinelStatus,
  }),
  codecTarget('node vitals', {
    values: [healthyVitals, troubledVitals],
    write: encodeVitals,
    read: decodeVitals,
  }),
  codecTarget('lease response', {
    values: [
      { waitedMs: 3, extraMs: 0, hasUnfencedWrites: true },
      { waitedMs: 300, extraMs: 20, hasUnfencedWrites: false },
    ],
    write: encodeLeaseResponse,
    read: decodeLeaseResponse,
  }),
  codecTarget('ordered request', {
    values: sampleMessages,
    write: encodeOrderedMessage,
    read: decodeOrderedMessage,
  }),
  codecTarget('ordered response', {
    values: [...sampleResponses, { status: 'ok', unfencedSlots: [0, 16_383] }],
    write: encodeOrderedResponse,
    read: decodeOrderedResponse,
  }),
  {
    name: 'proposal payload',
    corpus: [sampleProposal.payload],
    errors: [CodecError],
    read: decodePayload,
  },
  { name: 'receipts', corpus: [sampleReceipts], errors: [CodecError], read: decodeReceipts },
  {
    name: 'acceptor row',
    corpus: [Buffer.alloc(57, 1)],
    errors: [CodecError, StoreError],
    read: (bytes) => [0, 1, 4000].map((number) => decodeAcceptorRow(number, bytes)),
  },
  codecTarget('layout', {
    values: [sampleLayout(1, 1), sampleLayout(5), { ...sampleLayout(3), removed: [memberId(9)] }],
    write: encodeLayout,
    read: decodeLayout,
    canonical: true,
    sized: (count) => sampleLayout(count, 16),
  }),
  codecTarget('ring', {
    values: [tableOf(1), tableOf(5)],
    write: encodeRingTable,
    read: decodeRingTable,
    sized: (count) => tableOf(count),
  }),
];
