/**
 * Determines which client and peer requests the node must reject in its current state, and with
 * which error.
 */
import { peerErrorTexts } from '../../base/error-codes.ts';
import { RedisError } from '../../base/errors.ts';
import type { LayoutExchange } from '../../cluster/membership/layout-exchange.ts';
import type { Refusal, ServingState } from '../../cluster/membership/serving-state.ts';
import type { Topology } from '../../cluster/membership/topology.ts';
import type { PeerAccess } from '../../cluster/transport/peer-messages.ts';
import type { PeerId } from '../../cluster/transport/transport.ts';
import type { RingTime } from './ring-time.ts';

const rebuilding: Refusal = {
  scope: 'everything',
  text: 'CLUSTERDOWN this node has lost its data and is rebuilding from other replicas',
};

export interface ServingGuardDeps {
  readonly topology: Pick<Topology, 'isKnown' | 'isRebuilding'>;
  readonly servingState: Pick<ServingState, 'refusal'>;
  readonly exchange: Pick<LayoutExchange, 'conflictsWith'>;
  readonly time: Pick<RingTime, 'refusal'>;
  /** Whether this node is about to delete everything it holds. */
  isWiping(): boolean;
}

/**
 * Sent to a removed node, which relays it to its client. The prefix is ERR because CLUSTERDOWN
 * would not end a blocking command.
 */
const notMemberError = 'ERR this node is no longer a member of the ring; connect to another node';

export class ServingGuard {
  readonly #deps: ServingGuardDeps;

  constructor(deps: ServingGuardDeps) {
    this.#deps = deps;
  }

  /**
   * The reason for rejecting all client requests, or only writes, if there is one. Checked on every
   * request.
   */
  get current(): Refusal | undefined {
    const { topology, servingState, time } = this.#deps;
    if (servingState.refusal !== undefined) return servingState.refusal;
    return topology.isRebuilding || this.#deps.isWiping() ? rebuilding : time.refusal;
  }

  /** The `PeerGuard`. Unknown and removed nodes must not change anything (invariant I24). */
  admitPeer(from: PeerId, access: Exclude<PeerAccess, 'open'>): void {
    const { topology, exchange } = this.#deps;
    if (!topology.isKnown(from))
      throw new RedisError(access === 'member' ? peerErrorTexts.notMember : notMemberError);
    if (access === 'member') return;
    if (exchange.conflictsWith(from)) {
      throw new RedisError(
        'CLUSTERDOWN layout conflict: two nodes have different ring layouts with the same version',
      );
    }
    if (access !== 'replica') this.requireService(access);
  }

  /** Throws a `RedisError` if this node must not provide the service to its peers at the moment. */
  requireService(service: 'read' | 'keep' | 'coordinate'): void {
    const { servingState } = this.#deps;
    const refusal = this.current;
    if (refusal === undefined || (refusal.scope === 'writes' && service === 'read')) return;
    // A rebuilding node accepts replicated writes as soon as it has wiped its old data.
    if (refusal === rebuilding && service === 'keep' && !this.#deps.isWiping()) return;
    // A wrong local clock does not affect replicated writes, whose timestamps come from other
    // nodes.
    const isClockSkew = servingState.refusal === undefined && refusal !== rebuilding;
    if (isClockSkew && service === 'keep') return;
    throw new RedisError(refusal.text);
  }
}
