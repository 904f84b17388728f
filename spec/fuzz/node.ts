/**
 * Fuzzes a member of a small ring with mutated peer requests. Handlers may throw only the errors
 * that are returned to the peer (`cluster/transport/inbound-link.ts`); any other error would crash
 * the process.
 */

import { CodecError } from '../../lib/base/byte-reader.ts';
import { RedisError, StoreError } from '../../lib/base/errors.ts';
import { runWithCallbacks } from '../../lib/base/maybe-promise.ts';
import { peerKinds } from '../../lib/cluster/transport/peer-messages.ts';
import type { PeerRequestHandler } from '../../lib/cluster/transport/transport.ts';
import { nodeIdOf, ReplicationHarness } from '../replication/replication-harness.ts';
import { randomStream } from '../sim/seeded-random.ts';
import type { FuzzFailure } from './decoder-checks.ts';
import { generateFuzzInput } from './inputs.ts';
import { targets } from './targets.ts';

/** Maps each request kind to the fuzz target that provides its corpus. */
const bodies: readonly (readonly [kind: number, target: string])[] = [
  [peerKinds.replicate, 'replicate'],
  [peerKinds.hint, 'hint'],
  [peerKinds.read, 'read'],
  [peerKinds.explain, 'read'],
  [peerKinds.forward, 'forward'],
  [peerKinds.checkLeaves, 'leaf checks'],
  [peerKinds.commit, 'commits'],
  [peerKinds.handOffPop, 'pop'],
  [peerKinds.relayPopAcks, 'relayed pop acknowledgements'],
  [peerKinds.joinWait, 'wait registration'],
  [peerKinds.wake, 'wakeup'],
  [peerKinds.leaveWait, 'wait cancellation'],
  [peerKinds.scan, 'scan'],
  [peerKinds.scanLive, 'scan of live keys'],
  [peerKinds.count, 'scan'],
  [peerKinds.randomKey, 'scan'],
  [peerKinds.transfer, 'transfer'],
];
const allowedErrors = [CodecError, RedisError, StoreError];

export const requestsPerNode = 100;

/**
 * Sends `requestsPerNode` requests generated from the seed to one node, and returns the first
 * failure.
 */
export async function fuzzNode(seed: number): Promise<FuzzFailure | undefined> {
  const random = randomStream(seed, 'a node');
  const harness = await ReplicationHarness.of(seed, 'abc');
  const { handlers, deps } = harness.node('a');
  // Ignore flushes. A node trusts a far-future flush timestamp, which would hide all writes and
  // exhaust the clock.
  deps.replica.observeFlush = () => undefined;
  for (let left = requestsPerNode; left > 0; left -= 1) {
    const [kind, name] = random.pick(bodies);
    const target = targets.find((candidate) => candidate.name === name);
    const handler = handlers.get(kind);
    if (target === undefined || handler === undefined)
      throw new Error(`no handler or fuzz target for request kind ${kind}`);
    const input = generateFuzzInput(target, random);
    const error = await harness.time.run(errorOf(handler, Buffer.from(input)));
    if (error !== undefined && !allowedErrors.some((candidate) => error instanceof candidate)) {
      return { seed, reason: `crashes on a request of kind ${kind}: ${error}`, input };
    }
  }
  await harness.end();
  return undefined;
}

function errorOf(handler: PeerRequestHandler, body: Buffer): Promise<unknown> {
  const request = { from: nodeIdOf('b'), fromHost: 'b', body, ageMs: 0, sendPart: () => {} };
  return new Promise((resolve) => {
    runWithCallbacks(
      () => handler(request),
      () => resolve(undefined),
      resolve,
    );
  });
}
