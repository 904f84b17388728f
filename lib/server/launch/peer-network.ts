/** Creates the peer transport, and applies CONFIG SET of its secrets and certificates. */

import type { System } from '../../base/runtime/interfaces.ts';
import { validSecrets } from '../../cluster/transport/peer-security.ts';
import { PeerTransport } from '../../cluster/transport/peer-transport.ts';
import type { Sockets } from '../../cluster/transport/sockets.ts';
import { type PeerTls, withTls } from '../../cluster/transport/tls-sockets.ts';
import { tryPeerHandshake } from '../../cluster/transport/tls-trial.ts';
import { type Config, ConfigError } from '../config/config.ts';
import { loadPeerTls } from '../config/peer-tls.ts';
import { tlsHandshakeDirectives } from '../config/tls-directives.ts';
import { peerSecurityOf, peerTransportOptions } from '../node/peer-options.ts';
import type { Monitoring } from './monitoring.ts';

type Values = (name: string) => string;

export class PeerNetwork {
  readonly #config: Config;
  readonly #system: System;
  readonly #monitoring: Pick<Monitoring, 'tlsLoaded'>;
  #transport: PeerTransport | undefined;
  #tls: PeerTls | undefined;
  /** The result of the last validation. The files could change if they were read again. */
  #validatedTls: PeerTls | undefined;

  /** Throws a `ConfigError` if the certificates are unusable. */
  constructor(config: Config, system: System, monitoring: Pick<Monitoring, 'tlsLoaded'>) {
    this.#config = config;
    this.#system = system;
    this.#monitoring = monitoring;
    this.#useTls(loadPeerTls(config, system.clock.wallMs()));
    for (const name of ['peer-secret', 'peer-alternate-secret']) {
      config.addValidator(name, (text) => this.#validateSecrets(text));
      config.onChange(name, () => this.#renewLinks());
    }
    const tlsNames = ['tls-cluster', ...tlsHandshakeDirectives.map((row) => row.name)];
    config.addTrial(tlsNames, () => this.#tryTls(this.#validatedTls));
    for (const name of tlsNames) {
      config.addValidator(name, (text) => this.#validateTls(text));
      config.onChange(name, () => this.#useTls(this.#validatedTls));
    }
  }

  /** Rejects with a `ConfigError` if no peer with the same TLS settings could connect. */
  async checkTls(): Promise<void> {
    const problem = await this.#tryTls(this.#tls);
    if (problem !== undefined) throw new ConfigError(problem);
  }

  /** Later changes apply to this transport instead of the previous one. */
  createTransport(tcp: Sockets): PeerTransport {
    const sockets = withTls(tcp, () => this.#tls);
    this.#transport = new PeerTransport(sockets, this.#system, peerTransportOptions(this.#config));
    return this.#transport;
  }

  #useTls(tls: PeerTls | undefined): void {
    if (tls === this.#tls) return;
    this.#tls = tls;
    if (tls !== undefined) this.#monitoring.tlsLoaded(tls.incoming);
    this.#renewLinks();
  }

  #renewLinks(): void {
    this.#transport?.setSecurity(peerSecurityOf(this.#config));
  }

  #hasLinks(): boolean {
    return (this.#transport?.linkCounts().open ?? 0) > 0;
  }

  #validateSecrets(text: Values): string | undefined {
    const current = validSecrets(peerSecurityOf(this.#config), { isLoopback: true });
    const proposed = validSecrets(peerSecurityOf({ text }), { isLoopback: true });
    if (!this.#hasLinks() || proposed.some((secret) => current.includes(secret))) return undefined;
    return disconnectionError('set peer-alternate-secret to the new secret');
  }

  /** The peers are assumed to have this node's current settings until they get the new ones. */
  async #tryTls(next: PeerTls | undefined): Promise<string | undefined> {
    if (next === undefined) return undefined;
    const { timers } = this.#system;
    const failure = await tryPeerHandshake(next, next, timers);
    if (failure !== undefined) return `a trial handshake for tls-cluster failed: ${failure}`;
    const current = this.#tls;
    if (!next.isRequired || current?.isRequired !== true || !this.#hasLinks()) return undefined;
    const mismatch =
      (await tryPeerHandshake(next, current, timers)) ??
      (await tryPeerHandshake(current, next, timers));
    return (
      mismatch &&
      `a trial handshake with the current settings failed: ${mismatch}; ` +
        disconnectionError('allow both the old and the new CA, protocol or cipher')
    );
  }

  #validateTls(text: Values): string | undefined {
    const modes = [this.#config.text('tls-cluster'), text('tls-cluster')];
    if (this.#hasLinks() && modes.includes('no') && modes.includes('yes')) {
      return disconnectionError('set tls-cluster optional');
    }
    try {
      const { baseDirectory } = this.#config;
      this.#validatedTls = loadPeerTls({ text, baseDirectory }, this.#system.clock.wallMs());
      return undefined;
    } catch (error) {
      return error instanceof Error ? error.message : String(error);
    }
  }
}

function disconnectionError(step: string): string {
  return `this could disconnect the node from its peers; first ${step} on every node`;
}
