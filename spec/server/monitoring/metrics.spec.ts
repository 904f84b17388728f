/** `/metrics` of a running server, and the example alerts and dashboard that are based on it. */
import { X509Certificate } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { legacyMetrics, metricGroups } from '../../../lib/server/monitoring/metric-table.ts';
import { reservePorts } from '../../support/ports.ts';
import { RawClient } from '../../support/raw-client.ts';
import { RegionProcesses } from '../../support/region-processes.ts';
import { until } from '../../support/ring-process.ts';
import { root } from '../../support/root.ts';
import {
  type Child,
  createTempDirectory,
  describeIfInstalled,
  run,
  spawnRedynamo,
} from '../../support/server-process.ts';
import { httpGet, scrape } from './http-client.ts';

const rulesFile = join(root, 'conf/alerts.yml');
const dashboard = readFileSync(join(root, 'conf/grafana-dashboard.json'), 'utf8');
const certificate = (name: string): string => join(root, 'spec/support/certificates', name);
/** `name type` of each metric that earlier releases exported. */
const released = readFileSync(join(root, 'spec/server/monitoring/released-metrics.txt'), 'utf8')
  .trim()
  .split('\n');

/** For each alert, series that differ from those of a healthy node, in promtool's notation. */
const faults: Record<string, Record<string, string>> = {
  NotReady: { serving: '0x30' },
  MemberDown: { 'member_up{member="b"}': '0x30' },
  RequestsFailing: { 'errors_total{code="UNCERTAIN"}': '0+1x30' },
  SlowCommands: {
    'command_duration_seconds_bucket{command="get",le="1073.741824"}': '1+1x30',
    'command_duration_seconds_bucket{command="get",le="+Inf"}': '1+1x30',
  },
  CertificateExpiring: { tls_certificate_expiry_timestamp_seconds: '86400x30' },
  LayoutConflict: { layout_conflict: '1x30' },
  ClockSkew: { clock_offset_seconds: '-0.6x30' },
  HintsUndelivered: { hint_oldest_age_seconds: '4000x30' },
  HintQuotaLow: { hints_bytes: '8e9x30' },
  AntiEntropyBehind: { sync_oldest_clean_age_seconds: '4000x30' },
  StorageReadOnly: { 'storage_state{state="fenced"}': '1x30' },
  DiskFull: { disk_full: '1x30' },
  StorageDamaged: { 'storage_state{state="degraded"}': '1x30' },
  DiskLow: { disk_free_bytes: '1e8x30' },
  BackupFailed: { rdb_last_save_success: '0x30' },
  // promtool's clock starts at zero.
  BackupStale: { rdb_last_backup_timestamp_seconds: '-100000x30' },
  ScheduledBackupFailed: { backup_interval_seconds: '60x30', backup_last_ok: '0x30' },
  ScheduledBackupOverdue: { backup_interval_seconds: '60x30', backup_age_seconds: '121x30' },
  ImportFailed: { import_active: '1x30', import_failed: '1x30' },
  ImportLinkDown: { import_active: '1x30' },
  ImportLagging: { import_active: '1x30', import_link_up: '1x30', import_lag_seconds: '90x30' },
  Saturated: { event_loop_busy_seconds_total: '0+59x30' },
  HeapLow: { heap_used_bytes: '1e12x30' },
  ConnectionsHigh: { connected_clients: '9500x30' },
};

/** A promtool test in which exactly `alerts` fire. */
function ruleTest(series: Record<string, string>, alerts: readonly string[]): object {
  return {
    interval: '1m',
    input_series: Object.entries(series).map(([name, values]) => ({
      series: `redynamo_${name}`,
      values,
    })),
    promql_expr_test: [
      {
        expr: 'count by (alertname) (ALERTS{alertstate="firing"})',
        eval_time: '25m',
        exp_samples: alerts.map((name) => ({ labels: `{alertname="Redynamo${name}"}`, value: 1 })),
      },
    ],
  };
}

async function runRuleTests(tests: readonly object[]): Promise<void> {
  const file = join(createTempDirectory(), 'tests.yml');
  writeFileSync(file, JSON.stringify({ rule_files: [rulesFile], tests }));
  const { code, stdout, stderr } = await run('promtool', ['test', 'rules', file]);
  expect(code, stdout + stderr).to.equal(0);
}

describe('Prometheus metrics', () => {
  let child: Child;
  let client: RawClient;
  let http = 0;
  const regions = new RegionProcesses();
  let linkedHttp = 0;
  /** Only a linked node has the metrics of regions. */
  const withRegionMetrics = async (text: string): Promise<string> => {
    const linked = (await httpGet(linkedHttp, '/metrics')).text;
    return [text, ...linked.split('\n').filter((line) => line.includes('redynamo_region_'))].join(
      '\n',
    );
  };
  before(async () => {
    linkedHttp = await reservePorts(1);
    await regions.add({ nodes: 1, directives: ['--metrics-port', `${linkedHttp}`] });
    await regions.add({ nodes: 1 });
    const port = await reservePorts(3);
    http = port + 1;
    child = spawnRedynamo([
      ...['--bind', '127.0.0.1', '--port', `${port}`, '--dir', createTempDirectory()],
      ...['--metrics-port', `${http}`, '--node-name', '1234e567', '--zone', '1'],
      ...['--tls-port', `${port + 2}`, '--tls-auth-clients', 'no'],
      ...[
        '--tls-cert-file',
        certificate('server.crt'),
        '--tls-key-file',
        certificate('server.key'),
      ],
    ]);
    await child.waitForOutput(/ready to accept connections/);
    client = await RawClient.connect(port);
    for (const line of ['SET key text', 'GET key', 'INCR key', 'STRLEN', 'SAVE']) {
      await client.command(...line.split(' '));
    }
    await client.command('EVAL', 'return {err = ARGV[1]}', 0, 'A"\\{ü} message');
    await until('the disk is measured', async () => 'disk_free_bytes' in (await scrape(http)));
  });
  after(async () => {
    await client?.close();
    await child?.kill('SIGKILL');
    await regions.remove();
  });

  it('exports the same histogram buckets for every command', async () => {
    const series = Object.keys(await scrape(http));
    const bounds = [...Array.from({ length: 31 }, (_, power) => 2 ** power / 1e6), '+Inf'];
    for (const command of ['get', 'save', 'strlen']) {
      const prefix = `command_duration_seconds_bucket{command="${command}",`;
      expect(series.filter((name) => name.startsWith(prefix))).to.deep.equal(
        bounds.map((bound) => `${prefix}le="${bound}"}`),
      );
    }
  });

  it('keeps the metric names and types of earlier releases', async () => {
    const { text } = await httpGet(http, '/metrics');
    expect(released.filter((line) => !text.includes(`# TYPE ${line}\n`))).to.deep.equal([]);
  });

  it('exports every numeric INFO field, but no text field that looks like a number', async () => {
    const info = String(await client.command('INFO'));
    const metrics = await scrape(http);
    const fields = [...info.matchAll(/^(\w+):-?[\d.]+\r$/gm)].map(([, name = '']) => name);
    expect(fields.filter((name) => !(name in metrics))).to.have.members([
      'redis_version',
      'redynamo_version',
      'zone',
    ]);
  });

  it('exports a value for every row of the metric table', async () => {
    const text = await withRegionMetrics((await httpGet(http, '/metrics')).text);
    const names = [...metricGroups.flatMap(({ metrics }) => metrics), ...legacyMetrics].map(
      ({ name }) => name,
    );
    const absent = names.filter((name) => !text.includes(`# TYPE redynamo_${name} `));
    expect(absent).to.deep.equal(['rdb_current_save_duration_seconds']);
    expect(text).not.to.match(/ nan$/im);
  });

  it('exports metrics as labelled counters and in base units', async () => {
    const metrics = await scrape(http);
    expect(metrics).to.include({
      'keys{db="0"}': 1,
      'command_calls_total{command="get"}': 1,
      'command_failed_calls_total{command="incr"}': 1,
      'command_rejected_calls_total{command="strlen"}': 1,
      'errors_total{code="ERR"}': 2,
      'errors_total{code="UNCERTAIN"}': 0,
      'errors_total{code="other"}': 1,
      connections_received_total: 1,
      event_loop_delay_p99_seconds: Number(metrics['event_loop_delay_p99_ms']) / 1000,
    });
  });

  it('reports the expiry time of the TLS certificate in use', async () => {
    const { validTo } = new X509Certificate(readFileSync(certificate('server.crt')));
    const expiry = Date.parse(validTo) / 1000;
    expect(await scrape(http)).to.include({ tls_certificate_expiry_timestamp_seconds: expiry });
  });

  it('exports every metric that the example alerts and the dashboard use', async () => {
    const text = await withRegionMetrics((await httpGet(http, '/metrics')).text);
    const used = (readFileSync(rulesFile, 'utf8') + dashboard).match(/redynamo_\w+/g);
    expect(used?.filter((name) => !new RegExp(`^${name}[ {]`, 'm').test(text))).to.deep.equal([]);
  });

  describeIfInstalled('promtool', 'checked by promtool', () => {
    it("passes promtool's metric checks, except for legacy names", async () => {
      const { text } = await httpGet(http, '/metrics');
      const { stderr } = await run('promtool', ['check', 'metrics'], text);
      const isLegacy = (name = ''): boolean =>
        released.includes(`${name} gauge`) && text.includes(`# HELP ${name} Legacy`);
      expect(
        stderr
          .trim()
          .split('\n')
          .filter((line) => !isLegacy(line.split(' ')[0])),
      ).to.deep.equal([]);
    });

    it('ships valid alerting rules', async () => {
      const { code, stderr } = await run('promtool', ['check', 'rules', rulesFile]);
      expect(code, stderr).to.equal(0);
    });

    it('raises no alert on a healthy node, and the matching alert for each fault', async () => {
      const metrics = Object.entries({ ...(await scrape(http)), disk_free_bytes: 1e11 });
      const healthy = Object.fromEntries(metrics.map(([name, value]) => [name, `${value}x30`]));
      const tests = [
        ruleTest(healthy, []),
        // These values remain after an import has ended and backups have been turned off.
        ruleTest({ ...healthy, import_failed: '1x30', backup_age_seconds: '9000x30' }, []),
        ...Object.entries(faults).map(([alert, series]) =>
          ruleTest({ ...healthy, ...series }, [alert]),
        ),
      ];
      await runRuleTests(tests);
    });

    it('returns data for every query of the dashboard', async () => {
      const series = Object.entries(await scrape(http)).map(([name, value]) => [
        name.replace(/(?:\{(.*)\})?$/, '{job="ring",instance="n1",$1}'),
        `${value}x30`,
      ]);
      const { panels }: { panels: { targets?: { expr: string }[] }[] } = JSON.parse(
        dashboard
          .replaceAll('$job', 'ring')
          .replaceAll('$instance', 'n1')
          .replaceAll('$__rate_interval', '5m'),
      );
      const queries = panels
        .flatMap(({ targets = [] }) => targets)
        .map(({ expr }) => ({
          expr: `group(${expr})`,
          eval_time: '25m',
          exp_samples: [{ labels: '{}', value: 1 }],
        }));
      expect(queries).not.to.have.length(0);
      await runRuleTests([
        { ...ruleTest(Object.fromEntries(series), []), promql_expr_test: queries },
      ]);
    });
  });
});
