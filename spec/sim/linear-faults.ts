/** Injects the faults of a linearizability plan. */

import { noop } from '../../lib/base/maybe-promise.ts';
import { noChaos } from './chaos-transport.ts';
import type { LinearAction } from './linear-plan.ts';
import { highLatencyMs } from './linear-plan.ts';
import type { SimRing } from './sim-ring.ts';

type Undo = () => unknown;

/** Starts a fault and returns its end. `onExit` is called when the node's process has exited. */
export async function injectFault(
  ring: SimRing,
  { kind, node, other = node }: LinearAction,
  onExit: () => void,
): Promise<Undo> {
  const { host, isUp, paused } = ring.at(node);
  const { network } = ring;
  const everyone = [...ring.machines.keys()];
  const isRunning = isUp && !paused;
  switch (kind) {
    case 'pause':
      if (!isRunning) return noop;
      ring.pause(node);
      return () => ring.resume(node);
    case 'restart':
    case 'crash':
    case 'power':
      if (!isRunning) return noop;
      if (kind === 'restart') await ring.stop(node);
      else ring.crash(node, kind === 'power' ? 'power' : 'process');
      onExit();
      return () => ring.start(node);
    case 'distance':
      network.setExtraLatency(host, highLatencyMs);
      return () => network.setExtraLatency(host, 0);
    case 'one-way':
      ring.cut(node, other);
      return () => ring.heal(node, other);
    case 'link':
      return separate(ring, [node], [other]);
    case 'isolate':
      return separate(ring, [node], everyone);
    case 'split':
      return separate(ring, [node, other], everyone);
    case 'hold':
      network.hold(host, ring.at(other).host);
      return () => network.release(host, ring.at(other).host);
    case 'reset':
      ring.reset(node, other);
      return noop;
    case 'lossy':
      ring.chaos = { ...noChaos, lose: 0.03, loseAnswer: 0.03, delay: 0.1, delayMaxMs: 100 };
      return () => {
        ring.chaos = noChaos;
      };
    case 'join':
      void ring.join(ring.machines.length - 1, ring.present);
      return noop;
    case 'leave':
      if (isRunning) void ring.begin(node, ring.session(node), 'DYN.RING', 'LEAVE', host);
      return noop;
  }
}

function separate(ring: SimRing, side: readonly number[], others: readonly number[]): Undo {
  const links = others
    .filter((b) => !side.includes(b))
    .flatMap((b) => side.flatMap((a) => [[a, b] as const, [b, a] as const]));
  for (const link of links) ring.cut(...link);
  return () => {
    for (const link of links) ring.heal(...link);
  };
}
