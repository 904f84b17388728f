/** Tests conf/kubernetes.yaml as far as possible without a cluster. */
import { spawnSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { Redis } from 'ioredis';
import { reservePorts } from '../support/ports.ts';
import { until } from '../support/ring-process.ts';
import { root } from '../support/root.ts';
import { createTempDirectory } from '../support/server-process.ts';
import {
  budget,
  clientService,
  container,
  LocalPods,
  peerService,
  secret,
  statefulSet,
} from './local-pods.ts';

const read = (path: string): string => readFileSync(join(root, path), 'utf8');

describe('the Kubernetes manifest', () => {
  const { template, selector, replicas } = statefulSet.spec;

  it('lets the pods find each other before any of them is ready', () => {
    expect(statefulSet.spec).to.include({
      podManagementPolicy: 'Parallel',
      serviceName: peerService.metadata.name,
    });
    expect(peerService.spec).to.include({ clusterIP: 'None', publishNotReadyAddresses: true });
    expect(clientService.spec).not.to.have.property('publishNotReadyAddresses');
  });

  it('refers only to labels and ports that the pods have', () => {
    for (const { matchLabels } of [selector, budget.spec.selector]) {
      expect(matchLabels).to.deep.equal(template.metadata.labels);
    }
    for (const { spec } of [clientService, peerService]) {
      expect(spec.selector).to.deep.equal(template.metadata.labels);
      for (const { port, targetPort } of spec.ports) {
        expect(container.ports).to.deep.include({ name: targetPort, containerPort: port });
      }
    }
  });

  it('leaves the restarts of an update to the rollout script', () => {
    expect(statefulSet.spec.updateStrategy).to.deep.equal({ type: 'OnDelete' });
  });

  describe('with its rollout script', () => {
    /** Returns the exit code, and the calls of a fake kubectl that concern pods. */
    function roll(pods: string, waitExitCode: number): [number | null, string[]] {
      const dir = createTempDirectory();
      const kubectl = `#!/bin/sh
        case "$*" in
        *'get pods'*'controller-revision-hash!=7'*) echo '${pods}' ;;
        *' get '*) echo 7 ;;
        *' exec '*) echo "$*"; exit ${waitExitCode} ;;
        *' delete '*) echo "$*" ;;
        esac`;
      writeFileSync(join(dir, 'kubectl'), kubectl, { mode: 0o755 });
      const env = { PATH: `${dir}:${process.env['PATH']}` };
      const script = join(root, 'conf/kubernetes-rollout.sh');
      const { status, stdout } = spawnSync('sh', [script, '-n', 'prod'], { env });
      return [status, `${stdout}`.replaceAll('-n prod ', '').trim().split('\n')];
    }

    it('replaces a broken pod first, and each other one once the ring is healthy', () => {
      expect(roll('r-0=True r-1= r-2=True ', 0)).to.deep.equal([
        0,
        [
          'delete pod r-1',
          ...['exec r-0 -- redynamo wait', 'delete pod r-0'],
          ...['exec r-2 -- redynamo wait', 'delete pod r-2'],
        ],
      ]);
    });

    it('deletes no healthy pod while another is down', () => {
      expect(roll('r-0=False r-1=True r-2=True ', 4)).to.deep.equal([
        4,
        ['delete pod r-0', 'exec r-1 -- redynamo wait'],
      ]);
    });
  });

  it('runs the image of this version as its numeric user', () => {
    const { runAsUser, runAsGroup } = template.spec.securityContext;
    expect(read('conf/entrypoint.sh')).to.include(`owner=${runAsUser}:${runAsGroup}\n`);
    expect(container.image).to.equal(`redynamo:${JSON.parse(read('package.json')).version}`);
  });

  describe('with its pods as local processes', () => {
    const ordinals = Array.from({ length: replicas }, (_, ordinal) => ordinal);
    let pods: LocalPods;
    before(async () => {
      pods = new LocalPods(await reservePorts(2));
    });
    after(() => pods.killAll());

    async function send(ordinal: number, command: string, ...args: string[]): Promise<string> {
      const client = new Redis({ ...pods.address(ordinal, 'redis'), password: secret.password });
      return String(await client.call(command, ...args).finally(() => client.disconnect()));
    }

    async function waitForRing(members: number = replicas): Promise<void> {
      const fields = [`members:${members}`, `members_up:${members}`, 'ring_transition:0'];
      for (let ordinal = 0; ordinal < members; ordinal += 1) {
        await until(`pod ${ordinal} is ready`, () => pods.passes(ordinal, 'readinessProbe'));
        await until(`pod ${ordinal} reports ${fields}`, async () => {
          const info = (await send(ordinal, 'INFO', 'dynamo')).split('\r\n');
          return fields.every((field) => info.includes(field));
        });
      }
    }

    it('keeps the first pod alive but not ready until the others form a ring with it', async () => {
      pods.start(0);
      await until('pod 0 has started', () => pods.passes(0, 'startupProbe'));
      expect(await pods.passes(0, 'livenessProbe')).to.equal(true);
      expect(await pods.passes(0, 'readinessProbe')).to.equal(false);
      for (const ordinal of ordinals.slice(1)) pods.start(ordinal);
      await waitForRing();
      expect(await send(0, 'CONFIG', 'GET', 'requirepass')).to.include(secret.password);
    });

    it('accepts writes during a rolling update that waits only for the readiness probe', async () => {
      for (const ordinal of ordinals.toReversed()) {
        await pods.stop(ordinal, 'SIGTERM');
        await send((ordinal + 1) % replicas, 'RPUSH', 'updated', `${ordinal}`);
        pods.start(ordinal);
        await until(`pod ${ordinal} is ready`, () => pods.passes(ordinal, 'readinessProbe'));
      }
    });

    it('recovers when all pods are killed and return at new addresses', async () => {
      await pods.killAll();
      for (const ordinal of ordinals) pods.start(ordinal);
      await waitForRing();
      expect(await send(0, 'LRANGE', 'updated', '0', '-1')).to.equal('2,1,0');
    });

    it('replaces a pod that has lost its volume, and admits an additional pod', async () => {
      await pods.stop(0, 'SIGTERM');
      pods.deleteData(0);
      pods.start(0);
      await waitForRing();
      pods.start(replicas);
      await waitForRing(replicas + 1);
      expect(await send(0, 'LRANGE', 'updated', '0', '-1')).to.equal('2,1,0');
    });
  });
});
