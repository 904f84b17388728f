/**
 * Reports the state of the process to probes and to Prometheus. It listens before the node starts
 * and closes after the node has stopped, so a slow start or stop is not mistaken for a crash.
 */

import { X509Certificate } from 'node:crypto';
import { performance } from 'node:perf_hooks';
import { getHeapStatistics } from 'node:v8';
import type { System } from '../../base/runtime/interfaces.ts';
import type { UserRegistry } from '../../commands/session/users.ts';
import { isDeniedByProtectedMode } from '../clients/admission.ts';
import type { TlsOptions } from '../clients/listeners.ts';
import type { Config } from '../config/config.ts';
import { WebConsole } from '../console/web-console.ts';
import { loadPrometheusClient } from '../monitoring/exposition.ts';
import { type HttpListener, serveOnPort, serveOnSocket } from '../monitoring/http-server.ts';
import type { Monitored } from '../monitoring/routes.ts';
import type { Phase, Snapshot } from '../monitoring/snapshot.ts';
import type { Node } from '../node/node.ts';

interface Dependencies {
  readonly config: Config;
  readonly users: UserRegistry;
  readonly system: System;
  readonly version: string;
}

export class Monitoring implements Monitored {
  readonly #dependencies: Dependencies;
  readonly #listeners: HttpListener[] = [];
  #phase: Phase = 'starting';
  #node: Node | undefined;
  #console: WebConsole | undefined;
  #certificateExpiresAtMs: number | undefined;

  constructor(dependencies: Dependencies) {
    this.#dependencies = dependencies;
  }

  /** Rejects with a ListenError if `metrics-port` is unavailable. */
  async listen(healthSocket: string | undefined): Promise<void> {
    const { config, system } = this.#dependencies;
    const { log } = system;
    const port = config.number('metrics-port');
    if (port === 0 && !healthSocket) return;
    // Load prom-client now, so that the first request for /metrics does not block clients.
    await loadPrometheusClient();
    if (port > 0) {
      this.#console = new WebConsole(this.#dependencies);
      this.#listeners.push(...(await serveOnPort(config.text('bind').split(' '), port, this, log)));
    }
    if (!healthSocket) return;
    try {
      this.#listeners.push(await serveOnSocket(healthSocket, this, log));
    } catch (error) {
      // The image sets this path, not the operator, so it must not prevent the start.
      log.warning('cannot listen on the health check socket', { reason: String(error) });
    }
  }

  async close(): Promise<void> {
    await Promise.all(this.#listeners.splice(0).map((listener) => listener.close()));
  }

  /** Sets the node that serves clients; undefined while it restarts. Ignored after `stopping`. */
  setNode(node: Node | undefined): void {
    if (this.#phase === 'stopping') return;
    this.#phase = node === undefined ? 'starting' : 'running';
    this.#node = node;
    this.#console?.setNode(node);
  }

  stopping(): void {
    this.setNode(undefined);
    this.#phase = 'stopping';
  }

  get consoleRoutes(): Monitored['consoleRoutes'] {
    return this.#console?.routes;
  }

  /** Records the certificate in use, which may be older than the file on disk. */
  tlsLoaded({ cert }: Pick<TlsOptions, 'cert'>): void {
    this.#certificateExpiresAtMs = Date.parse(new X509Certificate(String(cert)).validTo);
  }

  notReadyReason(): string | undefined {
    return this.#node === undefined ? this.#phase : this.#node.notReadyReason();
  }

  isProtected(): boolean {
    const { config, users } = this.#dependencies;
    return isDeniedByProtectedMode(config, !users.default.rights.nopass);
  }

  async snapshot(): Promise<Snapshot> {
    const heap = getHeapStatistics();
    return {
      version: this.#dependencies.version,
      phase: this.#phase,
      isReady: this.notReadyReason() === undefined,
      startedAtMs: Math.round(performance.timeOrigin),
      eventLoopBusyMs: performance.eventLoopUtilization().active,
      heapUsedBytes: heap.used_heap_size,
      heapLimitBytes: heap.heap_size_limit,
      certificateExpiresAtMs: this.#certificateExpiresAtMs,
      node: await this.#node?.measure(),
    };
  }
}
