/** Keeps the addresses of the configured seeds up to date. A DNS name may list many nodes. */
import { runWithCallbacks } from '../../base/maybe-promise.ts';
import type { System, Timer } from '../../base/runtime/interfaces.ts';
import type { PeerAddress, Transport } from '../transport/transport.ts';

export interface ResolvedSeed {
  readonly seed: PeerAddress;
  /** Empty until the name has been resolved. */
  readonly addresses: readonly PeerAddress[];
  /** True if the name resolves to several nodes, so it cannot be used as one member's host. */
  readonly isShared: boolean;
}

interface Entry extends ResolvedSeed {
  addresses: readonly PeerAddress[];
  isShared: boolean;
  isResolving: boolean;
  readonly listedAtMs: Map<string, number>;
}

/**
 * How long an address is kept after DNS last returned it. Each answer may be a different subset.
 */
export const addressTtlMs = 10_000;

export class SeedResolver {
  readonly #transport: Transport;
  readonly #system: System;
  readonly #entries: readonly Entry[];
  #onChange: (() => void) | undefined;

  /** `expectedNodes` is the value of `bootstrap-expect`. */
  constructor(
    deps: { readonly transport: Transport; readonly system: System },
    seeds: readonly PeerAddress[],
    expectedNodes: number,
  ) {
    this.#transport = deps.transport;
    this.#system = deps.system;
    this.#entries = seeds.map((seed) => ({
      seed,
      addresses: [],
      isShared: expectedNodes > seeds.length,
      isResolving: false,
      listedAtMs: new Map(),
    }));
  }

  /** A live view of the resolved seeds, in configuration order. */
  get seeds(): readonly ResolvedSeed[] {
    return this.#entries;
  }

  /**
   * The addresses that a ring member dials. The name of a single node is dialled as it is, because
   * the dialled host becomes that member's host, and a name survives a change of address. A name
   * that recently had several addresses may be rotating through several nodes.
   */
  get memberAddresses(): readonly PeerAddress[] {
    return this.#entries.flatMap(({ seed, addresses, isShared }) =>
      isShared || largerFamily(addresses).length !== 1 ? addresses : [seed],
    );
  }

  /** Resolves now and then periodically, until cancelled. One watcher at a time. */
  watch(periodMs: number, onChange: () => void): Timer {
    this.#resolveNames();
    this.#onChange = onChange;
    onChange();
    const timer = this.#entries.some(isDnsName)
      ? this.#system.timers.every(periodMs, () => this.#resolveNames())
      : undefined;
    return {
      cancel: () => {
        timer?.cancel();
        this.#onChange = undefined;
      },
    };
  }

  #resolveNames(): void {
    for (const entry of this.#entries) {
      if (entry.isResolving || !isDnsName(entry)) continue;
      const { host } = entry.seed;
      entry.isResolving = true;
      runWithCallbacks(
        () => this.#transport.resolve(host),
        (hosts) => this.#update(entry, hosts),
        (error) => {
          // The previous answer stays in use.
          entry.isResolving = false;
          this.#system.log.verbose('could not resolve a seed', { host, error: String(error) });
        },
      );
    }
  }

  #update(entry: Entry, hosts: readonly string[]): void {
    const { listedAtMs, seed } = entry;
    const nowMs = this.#system.clock.monotonicMs();
    const addressOf = (host: string): PeerAddress => ({ host, port: seed.port });
    for (const host of hosts) listedAtMs.set(host, nowMs);
    for (const [host, atMs] of listedAtMs) if (nowMs - atMs > addressTtlMs) listedAtMs.delete(host);
    entry.isResolving = false;
    entry.addresses = [...listedAtMs.keys()].map(addressOf);
    entry.isShared ||= largerFamily([...new Set(hosts)].map(addressOf)).length > 1;
    this.#onChange?.();
  }
}

/** False for an IP address, which resolves to itself. */
export function isDnsName({ seed, addresses }: ResolvedSeed): boolean {
  return addresses[0]?.host !== seed.host;
}

/** The IPv4 or the IPv6 addresses, whichever are more. A dual-stack node has one of each. */
export function largerFamily(addresses: readonly PeerAddress[]): readonly PeerAddress[] {
  const ipv4 = addresses.filter(({ host }) => !host.includes(':'));
  const ipv6 = addresses.filter(({ host }) => host.includes(':'));
  return ipv6.length > ipv4.length ? ipv6 : ipv4;
}
