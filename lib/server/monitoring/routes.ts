/**
 * The HTTP routes for probes and for Prometheus. Probes read only state held in memory, so they
 * never wait for a peer or the disk.
 */
import { protectedModeMessage } from '../clients/admission.ts';
import { renderMetrics } from './exposition.ts';
import type { Snapshot } from './snapshot.ts';

export interface Monitored {
  /** The routes of the web console, by path. Undefined unless `metrics-port` is set. */
  readonly consoleRoutes: ReadonlyMap<string, Route> | undefined;
  /** Returns why the node is not ready for clients, or undefined if it is ready. */
  notReadyReason(): string | undefined;
  /** True if protected mode refuses clients from other machines. */
  isProtected(): boolean;
  snapshot(): Promise<Snapshot>;
}

export interface HttpRequest {
  readonly method: string;
  readonly url: string;
  readonly isLocal: boolean;
  /** The client's address and port. */
  readonly address: string;
  /** The Host header. */
  readonly host: string;
  readonly authorization: string | undefined;
}

export interface HttpResponse {
  readonly status: number;
  readonly headers?: Readonly<Record<string, string>>;
  readonly text: string;
}

export interface Route {
  /** Served to other machines even in protected mode. */
  readonly isPublic?: true;
  respond(monitored: Monitored, request: HttpRequest): HttpResponse | Promise<HttpResponse>;
}

const routes = new Map<string, Route>([
  // A refused liveness probe would make an orchestrator restart a working process.
  ['/livez', { isPublic: true, respond: () => ({ status: 200, text: 'alive' }) }],
  ['/readyz', { respond: readiness }],
  ['/health', { respond: health }],
  ['/metrics', { respond: metrics }],
]);

export async function respond(request: HttpRequest, monitored: Monitored): Promise<HttpResponse> {
  const [path = ''] = request.url.split('?');
  const route = routes.get(path.replace(/\/$/, '')) ?? monitored.consoleRoutes?.get(path);
  if (!route?.isPublic && !request.isLocal && monitored.isProtected()) {
    return { status: 403, text: protectedModeMessage };
  }
  if (request.method !== 'GET' && request.method !== 'HEAD') {
    return { status: 405, headers: { allow: 'GET, HEAD' }, text: 'method not allowed' };
  }
  if (route === undefined) {
    const paths = [...(monitored.consoleRoutes ? ['/'] : []), ...routes.keys()];
    return { status: 404, text: `not found; available paths: ${paths.join(', ')}` };
  }
  return route.respond(monitored, request);
}

function readiness(monitored: Monitored): HttpResponse {
  const reason = monitored.notReadyReason();
  return reason === undefined
    ? { status: 200, text: 'ready' }
    : { status: 503, text: `not ready: ${reason}` };
}

/** Readiness with fixed bodies, which load balancers may match. */
function health(monitored: Monitored): HttpResponse {
  const { status } = readiness(monitored);
  return { status, text: status === 200 ? 'serving' : 'not serving' };
}

async function metrics(monitored: Monitored): Promise<HttpResponse> {
  const { type, text } = await renderMetrics(await monitored.snapshot());
  return { status: 200, headers: { 'content-type': type }, text };
}
