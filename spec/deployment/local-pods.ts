/**
 * Runs the pods of conf/kubernetes.yaml as local processes, with the manifest's arguments,
 * environment and probes. Each start gets a new loopback address. Volumes become temporary
 * directories, ports are mapped to free ones, and a mock resolver plays the headless service.
 */
import { mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parseAllDocuments } from 'yaml';
import { httpGet } from '../server/monitoring/http-client.ts';
import { peerPortOffset } from '../support/ports.ts';
import { root } from '../support/root.ts';
import { type Child, createTempDirectory, spawnRedynamo } from '../support/server-process.ts';

export const [clientService, peerService, budget, statefulSet] = parseAllDocuments(
  readFileSync(join(root, 'conf/kubernetes.yaml'), 'utf8'),
).map((document) => document.toJS());

type Probe = 'startupProbe' | 'livenessProbe' | 'readinessProbe';

interface Container extends Record<Probe, { httpGet: { path: string; port: string } }> {
  image: string;
  args: string[];
  env: {
    name: string;
    value?: string;
    valueFrom?: { fieldRef?: { fieldPath: string }; secretKeyRef?: { key: string } };
  }[];
  ports: { name: string; containerPort: number }[];
  volumeMounts: { name: string; mountPath: string }[];
}

export const container: Container = statefulSet.spec.template.spec.containers[0];
export const secret = { password: 'client password', 'peer-secret': 'shared by the nodes' };

export class LocalPods {
  readonly #directory = createTempDirectory();
  readonly #running = new Map<number, { host: string; child: Child }>();
  readonly #ports: Readonly<Record<string, number>>;
  #starts = 0;

  /** `port` is the first of two reserved ports. */
  constructor(port: number) {
    this.#ports = { redis: port, peer: port + peerPortOffset, metrics: port + 1 };
    writeFileSync(
      join(this.#directory, 'resolver.cjs'),
      `const dns = require('node:dns');
      dns.lookup = (name, options, done = options) => {
        const hosts = name === '${peerService.metadata.name}'
          ? JSON.parse(require('node:fs').readFileSync(__dirname + '/hosts'))
          : [name].filter(require('node:net').isIP);
        const records = hosts.map((address) => ({ address, family: 4 }));
        if (hosts.length === 0) process.nextTick(done, new Error('unknown name ' + name));
        else process.nextTick(done, null, options.all ? records : hosts[0], 4);
      };`,
    );
  }

  start(ordinal: number): void {
    this.#starts += 1;
    const host = `127.0.1.${this.#starts}`;
    const secrets = this.#volume(ordinal, 'secrets');
    mkdirSync(secrets, { recursive: true });
    mkdirSync(join(this.#volume(ordinal, 'data'), 'lost+found'), { recursive: true });
    for (const [key, value] of Object.entries(secret)) writeFileSync(join(secrets, key), value);
    const sources: Record<string, string> = {
      ...secret,
      'metadata.name': `${statefulSet.metadata.name}-${ordinal}`,
      'status.podIP': host,
    };
    const env = new Map(
      container.env.map(({ name, value = '', valueFrom }) => {
        const source = valueFrom?.fieldRef?.fieldPath ?? valueFrom?.secretKeyRef?.key;
        return [name, source === undefined ? this.#localize(ordinal, value) : sources[source]];
      }),
    );
    env.set('NODE_OPTIONS', `--require "${this.#directory}/resolver.cjs"`);
    const args = container.args.map((arg) =>
      this.#localize(ordinal, arg).replace(/\$\((\w+)\)/g, (text, name) => env.get(name) ?? text),
    );
    const hosts = join(this.#directory, 'hosts');
    const others = [...this.#running.values()].map((pod) => pod.host);
    writeFileSync(`${hosts}.new`, JSON.stringify([...others, host]));
    renameSync(`${hosts}.new`, hosts);
    const prefix = ['env', ...[...env].map((variable) => variable.join('='))];
    this.#running.set(ordinal, { host, child: spawnRedynamo([...args, '--bind', host], prefix) });
  }

  async stop(ordinal: number, signal: NodeJS.Signals): Promise<void> {
    await this.#running.get(ordinal)?.child.kill(signal);
    this.#running.delete(ordinal);
  }

  async killAll(): Promise<void> {
    await Promise.all([...this.#running.keys()].map((ordinal) => this.stop(ordinal, 'SIGKILL')));
  }

  deleteData(ordinal: number): void {
    rmSync(this.#volume(ordinal, 'data'), { recursive: true });
  }

  address(ordinal: number, portName: string): { host: string; port: number } {
    const [pod, port] = [this.#running.get(ordinal), this.#ports[portName]];
    if (pod?.child.process.exitCode !== null || port === undefined) {
      throw new Error(`pod ${ordinal} does not listen on ${portName}: ${pod?.child.stderr}`);
    }
    return { host: pod.host, port };
  }

  async passes(ordinal: number, probe: Probe): Promise<boolean> {
    const target = container[probe].httpGet;
    const { host, port } = this.address(ordinal, target.port);
    return (await httpGet(port, target.path, { host })).status === 200;
  }

  #volume(ordinal: number, name: string): string {
    return join(this.#directory, `${name}-${ordinal}`);
  }

  /** Translates a path or a port of the container. */
  #localize(ordinal: number, text: string): string {
    if (text.startsWith('/')) {
      const mount = container.volumeMounts.find(({ mountPath }) => text.startsWith(mountPath));
      if (mount === undefined) throw new Error(`${text} is not on a volume`);
      return this.#volume(ordinal, mount.name) + text.slice(mount.mountPath.length);
    }
    return text.replace(/\d{4,}$/, (digits) => {
      const port = container.ports.find(({ containerPort }) => containerPort === Number(digits));
      if (port === undefined) throw new Error(`${digits} is not a port of the container`);
      return String(this.#ports[port.name]);
    });
  }
}
