/** Creates the transports to peers and regions, and applies CONFIG SET of their secrets and certificates. */

import type { Log, System } from '../../base/runtime/interfaces.ts';
import { type PeerSecurity, validSecrets } from '../../cluster/transport/peer-security.ts';
import { PeerTransport } from '../../cluster/transport/peer-transport.ts';
import type { Sockets } from '../../cluster/transport/sockets.ts';
import { type PeerTls, withTls } from '../../cluster/transport/tls-sockets.ts';
import { tryPeerHandshake } from '../../cluster/transport/tls-trial.ts';
import { type Config, ConfigError } from '../config/config.ts';
import { loadPeerTls } from '../config/peer-tls.ts';
import { tlsHandshakeDirectives } from '../config/tls-directives.ts';
import {
  peerSecurityOf,
  peerTransportOptions,
  regionSecurityOf,
  regionTransportOptions,
} from '../node/peer-options.ts';
import type { Monitoring } from './monitoring.ts';

type Values = (name: string) => string;

export class PeerNetwork {
  readonly #config: Config;
  readonly #system: System;
  readonly #monitoring: Pick<Monitoring, 'tlsLoaded'>;
  #transport: PeerTransport | undefined;
  #regionTransport: PeerTransport | undefined;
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
      config.onChange(name, () => this.#transport?.setSecurity(peerSecurityOf(config)));
    }
    for (const name of ['region-secret', 'region-alternate-secret']) {
      config.addValidator(name, (text) => this.#validateRegionSecrets(text));
      config.onChange(name, () => this.#regionTransport?.setSecurity(regionSecurityOf(config)));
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

  /** Like `createTransport`. Returns undefined for a node without a `region`. */
  createRegionTransport(tcp: Sockets): PeerTransport | undefined {
    const options = regionTransportOptions(this.#config);
    const system = { ...this.#system, log: regionLinkLog(this.#system.log) };
    this.#regionTransport =
      options &&
      new PeerTransport(
        withTls(tcp, () => this.#tls),
        system,
        options,
      );
    return this.#regionTransport;
  }

  #useTls(tls: PeerTls | undefined): void {
    if (tls === this.#tls) return;
    this.#tls = tls;
    if (tls !== undefined) this.#monitoring.tlsLoaded(tls.incoming);
    this.#transport?.setSecurity(peerSecurityOf(this.#config));
    this.#regionTransport?.setSecurity(regionSecurityOf(this.#config));
  }

  #hasLinks(): boolean {
    return isConnected(this.#transport) || isConnected(this.#regionTransport);
  }

  #validateSecrets(text: Values): string | undefined {
    const isKept = shareSecret(peerSecurityOf(this.#config), peerSecurityOf({ text }));
    if (isKept || !isConnected(this.#transport)) return undefined;
    return disconnectionError('set peer-alternate-secret to the new secret');
  }

  #validateRegionSecrets(text: Values): string | undefined {
    const isKept = shareSecret(regionSecurityOf(this.#config), regionSecurityOf({ text }));
    if (isKept || !isConnected(this.#regionTransport)) return undefined;
    return disconnectionError('set region-alternate-secret to the new secret');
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

function isConnected(transport: PeerTransport | undefined): boolean {
  return (transport?.linkCounts().open ?? 0) > 0;
}

function shareSecret(a: PeerSecurity, b: PeerSecurity): boolean {
  const current = validSecrets(a, { isLoopback: true });
  return validSecrets(b, { isLoopback: true }).some((secret) => current.includes(secret));
}

/** The transport's messages name the directives of peer links. */
function regionLinkLog(log: Log): Log {
  const rename = (text: string): string => text.replaceAll('peer-secret', 'region-secret');
  const at =
    (level: keyof Log): Log['notice'] =>
    (message, fields = {}) => {
      const renamed = Object.entries(fields).map(([name, value]) => [
        name,
        typeof value === 'string' ? rename(value) : value,
      ]);
      log[level](rename(message), { ...Object.fromEntries(renamed), link: 'region' });
    };
  return {
    debug: at('debug'),
    verbose: at('verbose'),
    notice: at('notice'),
    warning: at('warning'),
  };
}

function disconnectionError(step: string): string {
  return `this could disconnect the node from its peers; first ${step} on every node`;
}
