/**
 * Determines which client and peer requests the node must reject in its current state, and with
 * which error.
 */
import { RedisError } from '../../base/errors.ts';
import type { LayoutExchange } from '../../cluster/membership/layout-exchange.ts';
import type { Refusal, ServingState } from '../../cluster/membership/standing.ts';
import type { Topology } from '../../cluster/membership/topology.ts';
import type { PeerId } from '../../cluster/transport/transport.ts';
import type { PeerRequestCategory } from '../../replication/coordinator/peer-service.ts';
import type { RingTime } from './ring-time.ts';

const fillsAnew: Refusal = {
  scope: 'everything',
  text: 'CLUSTERDOWN this node has lost its data and is rebuilding from other replicas',
};

export interface RefusalsPorts {
  readonly topology: Pick<Topology, 'isKnown' | 'isRebuilding'>;
  readonly standing: Pick<ServingState, 'refusal'>;
  readonly exchange: Pick<LayoutExchange, 'conflictsWith'>;
  readonly time: Pick<RingTime, 'refusal'>;
  /** Whether this node is about to delete everything it holds. */
  isEmptying(): boolean;
}

/**
 * Sent to a removed node, which relays it to its client. The prefix is ERR because CLUSTERDOWN
 * would not end a blocking command.
 */
const hasLeft = 'ERR this node is no longer a member of the ring; connect to another node';

export class Refusals {
  readonly #ports: RefusalsPorts;

  constructor(ports: RefusalsPorts) {
    this.#ports = ports;
  }

  /**
   * The reason for rejecting all client requests, or only writes, if there is one. Checked on every
   * request.
   */
  get current(): Refusal | undefined {
    const { topology, standing, time } = this.#ports;
    if (standing.refusal !== undefined) return standing.refusal;
    return topology.isRebuilding || this.#ports.isEmptying() ? fillsAnew : time.refusal;
  }

  /** Throws a `RedisError` if this node must not provide the service to that peer. */
  check(from: PeerId, service: PeerRequestCategory): void {
    const { topology, exchange, standing } = this.#ports;
    if (!topology.isKnown(from)) throw new RedisError(hasLeft);
    if (exchange.conflictsWith(from)) {
      throw new RedisError(
        'CLUSTERDOWN layout conflict: two nodes have different ring layouts with the same version',
      );
    }
    const refusal = this.current;
    if (refusal === undefined || (refusal.scope === 'writes' && service === 'read')) return;
    // A rebuilding node accepts replicated writes as soon as it has wiped its old data.
    if (refusal === fillsAnew && service === 'keep' && !this.#ports.isEmptying()) return;
    // A wrong local clock does not affect replicated writes, whose timestamps come from other
    // nodes.
    const isForClock = standing.refusal === undefined && refusal !== fillsAnew;
    if (isForClock && service === 'keep') return;
    throw new RedisError(refusal.text);
  }
}
