/** Runs SeaweedFS as an S3 service on the loopback interface. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { S3 } from '@aws-sdk/client-s3';
import { reservePorts } from './ports.ts';
import { until } from './ring-process.ts';
import { root } from './root.ts';
import { Child, createTempDirectory } from './server-process.ts';

const credentials = { accessKeyId: 'SPECACCESSKEY', secretAccessKey: 'spec-secret-access-key' };

export class S3Server {
  readonly port: number;
  readonly client: S3;
  readonly #child: Child;

  /** Starts a server with one empty bucket. */
  static async start(bucket: string): Promise<S3Server> {
    const server = new S3Server(await reservePorts(4));
    // The bucket can be created before there is a volume for its objects.
    const isWritable = async (): Promise<boolean> => {
      const object = { Bucket: bucket, Key: 'probe' };
      await server.client.createBucket({ Bucket: bucket }).catch(() => {});
      await server.client.putObject({ ...object, Body: Buffer.alloc(100_000) });
      await server.client.deleteObject(object);
      return true;
    };
    await until('the S3 server stores objects', () => isWritable().catch(() => false));
    return server;
  }

  /** Each of its four services also uses the port that is 10,000 higher. */
  private constructor(firstPort: number) {
    const dir = createTempDirectory();
    const keys = { accessKey: credentials.accessKeyId, secretKey: credentials.secretAccessKey };
    const identities = [{ name: 'spec', credentials: [keys], actions: ['Admin', 'Read', 'Write'] }];
    writeFileSync(join(dir, 's3.json'), JSON.stringify({ identities }));
    this.port = firstPort;
    this.#child = new Child(join(root, '.references/seaweedfs/bin/weed'), [
      ...[`-logdir=${dir}`, 'server', `-dir=${dir}`, '-ip=127.0.0.1', '-ip.bind=127.0.0.1'],
      ...['-s3', `-s3.port=${firstPort}`, `-s3.config=${dir}/s3.json`, '-s3.port.iceberg=0'],
      ...[`-filer.port=${firstPort + 1}`, `-volume.port=${firstPort + 2}`, '-volume.max=0'],
      ...[`-master.port=${firstPort + 3}`, '-master.peers=none', '-master.telemetry=false'],
      ...[`-filer.localSocket=${dir}/filer.sock`, `-s3.localSocket=${dir}/s3.sock`],
      ...['-master.volumeSizeLimitMB=64', '-volume.minFreeSpace=0'],
    ]);
    this.client = new S3({
      credentials,
      endpoint: `http://127.0.0.1:${firstPort}`,
      region: 'us-east-1',
      forcePathStyle: true,
      maxAttempts: 1,
    });
  }

  /** The environment with which a client reaches this server, or a proxy at `port`, and nothing else. */
  env(port = this.port): Record<string, string> {
    return {
      AWS_ENDPOINT_URL: `http://127.0.0.1:${port}`,
      AWS_ACCESS_KEY_ID: credentials.accessKeyId,
      AWS_SECRET_ACCESS_KEY: credentials.secretAccessKey,
      AWS_EC2_METADATA_DISABLED: 'true',
    };
  }

  async remove(): Promise<void> {
    this.client.destroy();
    await this.#child.kill('SIGKILL');
  }
}
