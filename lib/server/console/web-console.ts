/** The HTTP routes of the read-only web console: the files of its page, and the state it polls. */
import type { System, Timer } from '../../base/runtime/interfaces.ts';
import { judgeHealth } from '../../cluster/status/health-core.ts';
import type { RingReport } from '../../cluster/status/ring-report.ts';
import type { User } from '../../commands/session/users.ts';
import type { SlowRequest } from '../activity/activity-messages.ts';
import { maxSlowRequests } from '../activity/local-activity.ts';
import type { MemberReplies } from '../activity/ring-activity.ts';
import type { HttpRequest, HttpResponse, Monitored, Route } from '../monitoring/routes.ts';
import type { Node } from '../node/node.ts';
import { type AccessDeps, authenticate, isLiteralHost, mayRun } from './access.ts';
import type { ConsoleState, SlowLogRow, Traffic } from './api.ts';
import { TrafficHistory } from './traffic-history.ts';
import { sampleTraffic } from './traffic-sampler.ts';

interface WebConsoleDeps extends AccessDeps {
  readonly system: System;
}

type Handler = (user: User, request: HttpRequest, monitored: Monitored) => Promise<HttpResponse>;

const pageFiles = [
  ['/', 'index.html', 'text/html'],
  ['/console/main.js', 'main.js', 'text/javascript'],
  ['/console/style.css', 'style.css', 'text/css'],
  ['/console/icon.svg', 'icon.svg', 'image/svg+xml'],
] as const;

const loginRequired: HttpResponse = {
  status: 401,
  headers: { 'www-authenticate': 'Basic realm="Redynamo", charset="UTF-8"' },
  text: 'log in as a user that has a password; with requirepass, the user name is "default"',
};

export class WebConsole {
  readonly routes = new Map<string, Route>();
  readonly #deps: WebConsoleDeps;
  readonly #history = new TrafficHistory();
  #node: Node | undefined;
  #sampling: Timer | undefined;

  constructor(deps: WebConsoleDeps) {
    this.#deps = deps;
    for (const [path, name, type] of pageFiles) {
      this.#addRoute(path, async () => ok(type, (await import('#console-files')).files[name]));
    }
    this.#addRoute('/console/state', this.#state.bind(this));
  }

  /** Sets the running node; undefined while it starts or stops. */
  setNode(node: Node | undefined): void {
    this.#node = node;
    this.#sampling?.cancel();
    this.#sampling = node && sampleTraffic(this.#deps.system, node.activity, this.#history);
  }

  /** Every request is checked anew, so that changes to a user also apply to open pages. */
  #addRoute(path: string, handler: Handler): void {
    const respond: Route['respond'] = (monitored, request) => {
      if (monitored.isProtected() && !isLiteralHost(request.host)) {
        return {
          status: 403,
          text: 'in protected mode, open the console at localhost or an IP address, or set a password',
        };
      }
      const user = authenticate(this.#deps, request);
      if (user === undefined) return loginRequired;
      if (mayRun(this.#deps.config, user, 'dyn.ring|report'))
        return handler(user, request, monitored);
      if (request.authorization === undefined) return loginRequired;
      return { status: 403, text: 'the console needs permission to run DYN.RING REPORT' };
    };
    this.routes.set(path, { respond });
  }

  async #state(user: User, { url }: HttpRequest, monitored: Monitored): Promise<HttpResponse> {
    const node = this.#node;
    if (node === undefined)
      return { status: 503, text: `the node is ${monitored.notReadyReason()}` };
    const { config, system } = this.#deps;
    const [report, slowLogs] = await Promise.all([
      node.report(),
      mayRun(config, user, 'slowlog|get') ? node.activity.slowRequests() : null,
    ]);
    const sinceMs = Number(new URLSearchParams(url.split('?')[1]).get('since'));
    const state: ConsoleState = {
      atMs: system.clock.wallMs(),
      report,
      verdict: judgeHealth(report),
      traffic: mayRun(config, user, 'info') ? this.#trafficSince(sinceMs) : null,
      slowLog: slowLogs && mergeSlowLogs(report, slowLogs),
    };
    return ok('application/json', JSON.stringify(state));
  }

  #trafficSince(sinceMs: number): Traffic {
    const { points, rates } = this.#history;
    return {
      points: points.filter(({ atMs }) => atMs > sinceMs),
      rates: Object.fromEntries(rates),
    };
  }
}

function mergeSlowLogs(
  { nodes }: RingReport,
  logs: MemberReplies<readonly SlowRequest[]>,
): readonly SlowLogRow[] {
  return nodes
    .flatMap(({ id, name }) => (logs.get(id) ?? []).map((request) => ({ ...request, node: name })))
    .sort((a, b) => b.atSeconds - a.atSeconds)
    .slice(0, maxSlowRequests);
}

function ok(type: string, text: string): HttpResponse {
  const headers = {
    'content-type': `${type}; charset=utf-8`,
    'content-security-policy':
      "default-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
    'x-content-type-options': 'nosniff',
  };
  return { status: 200, headers, text };
}
