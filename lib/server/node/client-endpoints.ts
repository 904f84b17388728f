/**
 * Tracks the client endpoint of every member: this node's from its directives, the others' from
 * their pings. Endpoints are not stored, so a restarted node lacks those of members that are down.
 */

import {
  type ClientEndpoint,
  encodeEndpoint,
  isSameEndpoint,
} from '../../model/ring/client-endpoint.ts';
import { announceDirectives } from '../config/cluster-directives.ts';
import type { Config } from '../config/config.ts';

export class ClientEndpoints {
  readonly #byId = new Map<string, ClientEndpoint>();
  readonly #listeners: (() => void)[] = [];
  #encoded: Buffer = Buffer.alloc(0);

  constructor(config: Config, selfId: string) {
    const update = (): void => {
      const endpoint = configuredEndpoint(config);
      this.#encoded = encodeEndpoint(endpoint);
      this.set(selfId, endpoint);
    };
    for (const { name } of announceDirectives) config.onChange(name, update);
    update();
  }

  /** This node's endpoint, for its pings. */
  get encoded(): Buffer {
    return this.#encoded;
  }

  get(id: string): ClientEndpoint | undefined {
    return this.#byId.get(id);
  }

  /** `endpoint` is undefined for a member whose version announces none. */
  set(id: string, endpoint: ClientEndpoint | undefined): void {
    const known = this.#byId.get(id);
    if (known && endpoint ? isSameEndpoint(known, endpoint) : known === endpoint) return;
    if (endpoint === undefined) this.#byId.delete(id);
    else this.#byId.set(id, endpoint);
    for (const listener of this.#listeners) listener();
  }

  onChange(listener: () => void): void {
    this.#listeners.push(listener);
  }
}

function configuredEndpoint(config: Config): ClientEndpoint {
  const firstPort = (...names: readonly string[]): number =>
    names.map((name) => config.number(name)).find((port) => port > 0) ?? 0;
  // Existing configurations announce their TLS port with `announce-port`.
  const tlsFallback = config.number('tls-port') > 0 ? firstPort('announce-port', 'tls-port') : 0;
  const tlsPort =
    firstPort('cluster-announce-client-tls-port', 'cluster-announce-tls-port') || tlsFallback;
  const port = firstPort('cluster-announce-client-port', 'announce-port', 'port');
  return {
    hostname: config.text('cluster-announce-hostname'),
    host: config.text('announce-host'),
    ipv4: config.text('cluster-announce-client-ipv4'),
    ipv6: config.text('cluster-announce-client-ipv6'),
    port: port || (config.number('tls-port') > 0 ? tlsPort : 0),
    tlsPort,
    busPort: config.number('cluster-announce-bus-port'),
  };
}
