/** What this node refuses to its clients and to its peers now, and why. */
import { RedisError } from '../../base/errors.ts';
import type { LayoutExchange } from '../../cluster/membership/layout-exchange.ts';
import type { Refusal, Standing } from '../../cluster/membership/standing.ts';
import type { Topology } from '../../cluster/membership/topology.ts';
import type { PeerId } from '../../cluster/transport/transport.ts';
import type { Service } from '../../replication/coordinator/peer-service.ts';
import type { RingTime } from './ring-time.ts';

const fillsAnew: Refusal = {
  of: 'everything',
  text: 'CLUSTERDOWN this node has lost what it held, and fills itself anew from the others',
};

export interface RefusalsPorts {
  readonly topology: Pick<Topology, 'isKnown' | 'isRefilling'>;
  readonly standing: Pick<Standing, 'refusal'>;
  readonly exchange: Pick<LayoutExchange, 'conflictsWith'>;
  readonly time: Pick<RingTime, 'refusal'>;
  /** Whether this node is about to delete everything it holds. */
  isEmptying(): boolean;
}

/** The node that has asked passes it on to its client. ERR ends a wait, CLUSTERDOWN would not. */
const hasLeft = 'ERR this node is no member of its ring any more: connect to another one';

export class Refusals {
  readonly #ports: RefusalsPorts;

  constructor(ports: RefusalsPorts) {
    this.#ports = ports;
  }

  /** Why this node does not serve its clients now, or only in part. Asked for each request. */
  get current(): Refusal | undefined {
    const { topology, standing, time } = this.#ports;
    if (standing.refusal !== undefined) return standing.refusal;
    return topology.isRefilling || this.#ports.isEmptying() ? fillsAnew : time.refusal;
  }

  /** Throws a RedisError if that node may not have this of this one. */
  check(from: PeerId, service: Service): void {
    const { topology, exchange, standing } = this.#ports;
    if (!topology.isKnown(from)) throw new RedisError(hasLeft);
    if (exchange.conflictsWith(from)) {
      throw new RedisError('CLUSTERDOWN this node goes by another layout of that version');
    }
    const refusal = this.current;
    if (refusal === undefined || (refusal.of === 'writes' && service === 'read')) return;
    // Copies of writes are taken as soon as they can stay.
    if (refusal === fillsAnew && service === 'keep' && !this.#ports.isEmptying()) return;
    // The clock of this node is wrong, and copies were named by those of others.
    const isForClock = standing.refusal === undefined && refusal !== fillsAnew;
    if (isForClock && service === 'keep') return;
    throw new RedisError(refusal.text);
  }
}
