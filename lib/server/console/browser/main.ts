/** Polls the node that served the page and shows its replies. Old data is always marked as such. */
import { type ConsoleState, historyMs, type TrafficPoint } from '../api.ts';
import { createCharts } from './charts.ts';
import { byId, html, show, type Tone } from './dom.ts';
import { formatDateTime } from './format.ts';
import { nodeTable, regionPanel, slowLogTable, totals, trafficNote } from './panels.ts';
import { ringPicture } from './ring-picture.ts';

const pollIntervalMs = 2000;
/** Longer than the node waits for a silent peer. */
const timeoutMs = 5000;

const headlines = {
  healthy: ['good', 'Healthy'],
  degraded: ['warning', 'Degraded'],
  unavailable: ['bad', 'Unavailable'],
} as const;

/** `status` is the HTTP status, or 0 if there was no response. */
interface Failure {
  readonly status: number;
  readonly reason: string;
}

const range = byId('range') as HTMLSelectElement;
const drawCharts = createCharts();
let points: readonly TrafficPoint[] = [];
let updatedAtMs: number | undefined;
let isPaused = false;

async function fetchState(): Promise<ConsoleState | Failure> {
  // A plain relative URL would inherit credentials from the page's URL, which fetch rejects.
  const base = location.origin + location.pathname;
  const url = new URL(`console/state?since=${points.at(-1)?.atMs ?? 0}`, base);
  try {
    const response = await fetch(url, { signal: AbortSignal.timeout(timeoutMs) });
    if (response.ok) return await response.json();
    const { status, headers } = response;
    const isText = headers.get('content-type')?.startsWith('text/plain');
    return { status, reason: isText ? (await response.text()).trim() : `HTTP status ${status}` };
  } catch {
    return { status: 0, reason: 'no response' };
  }
}

function showBanner(tone: Tone, headline: string, text: string, details: readonly string[]): void {
  document.title = `${headline} · Redynamo`;
  byId('verdict').className = `card ${tone}`;
  const items = details.map((detail) => html('li', '', detail));
  show(
    'verdict',
    html('strong', '', headline),
    ` ${text}`,
    items.length > 0 ? html('ul', '', ...items) : '',
  );
}

function showStale(tone: Tone, headline: string, text: string): void {
  document.body.classList.add('stale');
  const age = updatedAtMs ? ` The data below is from ${formatDateTime(updatedAtMs)}.` : '';
  showBanner(tone, headline, text + age, []);
}

function showFailure({ status, reason }: Failure): void {
  if (status === 401) {
    // Further attempts would prompt again and fill the ACL log.
    setPaused(true);
    showStale('bad', 'Logged out', 'Reload the page to log in again.');
  } else if (status === 0) {
    showStale(
      'bad',
      'Not responding',
      `The node at ${location.host} does not answer; retrying. Other nodes may still be up.`,
    );
  } else showStale('warning', 'No status', `From ${location.host}: ${reason}; retrying.`);
}

function showState(state: ConsoleState): void {
  const { report, verdict, traffic } = state;
  const kept = points.filter(({ atMs }) => atMs > state.atMs - historyMs && atMs <= state.atMs);
  points = traffic === null ? [] : [...kept, ...traffic.points];
  updatedAtMs = Date.now();
  document.body.classList.remove('stale');
  byId('panels').hidden = false;
  byId('charts').hidden = traffic === null;
  range.hidden = traffic === null;

  const [tone, headline] = headlines[verdict.status];
  const omitted = verdict.problems.filter((problem) => !verdict.summary.includes(problem));
  showBanner(tone, headline, verdict.summary, omitted);
  const reporter = report.nodes.find(({ id }) => id === report.reporterId)?.name ?? location.host;
  const { n, r, w } = report.quorum;
  show('source', `Ring ${report.clusterName} · N=${n} R=${r} W=${w} · seen from ${reporter}`);
  show('totals', ...totals(state, points.at(-1)));
  show('ring', ...ringPicture(report));
  show('nodes', nodeTable(state));
  byId('regions-panel').hidden = report.regions === undefined;
  show('regions', ...(report.regions === undefined ? [] : regionPanel(report.regions)));
  show('traffic-note', trafficNote(state));
  show('slow-log', slowLogTable(state));
  showCharts();
}

function showCharts(): void {
  const fromMs = (points.at(-1)?.atMs ?? 0) - Number(range.value) * 60_000;
  drawCharts(points.filter(({ atMs }) => atMs >= fromMs));
}

function setPaused(value: boolean): void {
  isPaused = value;
  show('pause', isPaused ? 'Resume' : 'Pause');
  showStale('', isPaused ? 'Paused' : 'Resuming', '');
}

async function refresh(): Promise<void> {
  const result = await fetchState();
  if (isPaused) return;
  if ('report' in result) showState(result);
  else showFailure(result);
}

range.addEventListener('change', showCharts);
byId('pause').addEventListener('click', () => setPaused(!isPaused));
try {
  for (;;) {
    if (!isPaused) await refresh();
    await new Promise((resolve) => setTimeout(resolve, pollIntervalMs));
  }
} catch (error) {
  showStale('bad', 'Stopped', 'The node may have been upgraded. Reload the page.');
  throw error;
}
