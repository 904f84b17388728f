/**
 * Reconciles the ring-wide users with one peer.
 *
 *   request 105 = SHA-256 of the sender's table (32) | the table, if the sender is pushing it
 *   reply       = u8 state | the receiver's table, if it differs
 */

import { emptyBytes, ownedCopy } from '../../base/bytes.ts';
import { peerKinds } from '../../cluster/transport/peer-messages.ts';
import {
  isTransientError,
  type PeerId,
  type Transport,
} from '../../cluster/transport/transport.ts';
import { decodeUserTable } from '../../redis/acl/user-table-codec.ts';
import type { UserReplica } from './user-replica.ts';

const timeoutMs = 5000;

/** `off` means `acl-ring-wide no`. The index is the wire code. */
const replicaStates = ['off', 'saved', 'unsaved'] as const;
export type ExchangeResult = (typeof replicaStates)[number] | 'failed';

/** `replica` is undefined if `acl-ring-wide` is off. */
export async function answerUserExchange(
  replica: UserReplica | undefined,
  request: Buffer,
): Promise<Buffer> {
  if (replica === undefined) return Buffer.from([replicaStates.indexOf('off')]);
  const { length } = replica.digest;
  if (request.length > length) replica.merge(decodeUserTable(request.subarray(length)));
  const table = replica.digest.equals(request.subarray(0, length)) ? emptyBytes : replica.bytes;
  const state = replicaStates.indexOf((await replica.save()) ? 'saved' : 'unsaved');
  return Buffer.concat([Buffer.from([state]), table]);
}

/** If the result is `saved`, each side has every change that the other had before the call. */
export async function exchangeUsers(
  transport: Pick<Transport, 'call'>,
  replica: UserReplica,
  peer: PeerId,
  mode: 'compare' | 'push',
): Promise<ExchangeResult> {
  const request = Buffer.concat([replica.digest, mode === 'push' ? replica.bytes : emptyBytes]);
  try {
    const reply = await transport.call(peer, peerKinds.users, request, timeoutMs).then(ownedCopy);
    const table = reply.subarray(1);
    if (table.length > 0) {
      replica.merge(decodeUserTable(table));
      void replica.save();
      if (mode === 'compare' && !table.equals(replica.bytes))
        return exchangeUsers(transport, replica, peer, 'push');
    }
    return replicaStates[reply[0] ?? -1] ?? 'failed';
  } catch (error) {
    if (!isTransientError(error)) throw error;
    return 'failed';
  }
}
