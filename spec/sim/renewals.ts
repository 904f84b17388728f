/**
 * Rotates the secrets of two transports while requests are in flight, then makes them differ.
 *
 *   LR  renewal loses and reorders no request or reply, and no link outlives its secret
 */

import { renewalTimeoutMs } from '../../lib/cluster/transport/limits.ts';
import { PeerTransport } from '../../lib/cluster/transport/peer-transport.ts';
import type { SeededRandom } from './seeded-random.ts';
import type { SimOutcome } from './simulate.ts';
import { runWorkload, type WorkloadHarness, type WorkloadResult } from './workload-harness.ts';

const port = 100;
const rotations = 5;

export function simulateRenewals(seed: number): Promise<SimOutcome> {
  return runWorkload(seed, 'renewals', runScenario);
}

async function runScenario(
  { ring }: WorkloadHarness,
  random: SeededRandom,
): Promise<WorkloadResult> {
  const { time, network } = ring;
  const options = { clusterName: 'pair', secret: '0', binds: ['*'], port, maxFrameBytes: 1024 };
  const dialler = new PeerTransport(network.sockets('a'), time.system(), options);
  const acceptor = new PeerTransport(network.sockets('b'), time.system(), options);
  const peer = 'b'.repeat(40);
  const failures = new Set<string>();
  const counts = { sent: 0, handled: 0, answered: 0 };
  acceptor.handle(1, ({ body }) => {
    if (Number(body) !== counts.handled++) failures.add('LR: a request is out of order');
    return Buffer.from(body);
  });
  await time.run(dialler.start(Buffer.alloc(20)));
  await time.run(acceptor.start(Buffer.from(peer, 'hex')));
  dialler.dial({ host: 'b', port });
  await ring.until(() => dialler.isConnected(peer), 5000, 'the link is ready');

  const load = time.timers().every(0.1, () => {
    dialler.call(peer, 1, Buffer.from(`${counts.sent++}`), 5000).listen(
      (reply) => {
        if (Number(reply) !== counts.answered++) failures.add('LR: a reply is out of order');
      },
      (error) => failures.add(`LR: ${error}`),
    );
  });
  for (let next = 1; next <= rotations; next++) {
    for (const security of [
      { secret: `${next - 1}`, alternateSecret: `${next}` },
      { secret: `${next}` },
    ]) {
      for (const side of random.chance(0.5) ? [dialler, acceptor] : [acceptor, dialler]) {
        side.setSecurity(security);
        await time.advance(random.below(30));
      }
    }
  }
  load.cancel();
  await time.advance(renewalTimeoutMs / 2);
  if (counts.answered !== counts.sent) failures.add('LR: a reply is missing');
  for (const { open, renewing } of [dialler.linkCounts(), acceptor.linkCounts()]) {
    if (open !== 1 || renewing !== 0) failures.add('LR: an old link remains');
  }

  (random.chance(0.5) ? dialler : acceptor).setSecurity({ secret: 'different' });
  await time.advance(renewalTimeoutMs + 1000);
  if (dialler.isConnected(peer)) failures.add('LR: a link has outlived its secret');
  await time.run(Promise.all([dialler.stop(), acceptor.stop()]));
  return { failures: [...failures], counts: new Map() };
}
