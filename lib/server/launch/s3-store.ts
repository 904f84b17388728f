/**
 * Keeps backups under a prefix in an S3 bucket. A backup is a multipart upload, so it streams with
 * bounded memory and becomes visible only when it is complete. The AWS SDK is loaded on first use,
 * because that takes longer than the start of a node.
 */

import type { CompletedPart, S3, S3ClientConfig } from '@aws-sdk/client-s3';
import { RedisError } from '../../base/errors.ts';
import { noop } from '../../base/maybe-promise.ts';
import { type BackupStore, headerBytes } from '../backup/backup-store.ts';
import { formatS3Url, type S3Location } from '../backup/s3-url.ts';

export type AwsEnvironment = { readonly [name: string]: string | undefined };

/** An upload has at most 10,000 parts. Their size doubles after each 1,000, which allows for 8 TB. */
const firstPartBytes = 8 * 1024 * 1024;
const partsPerSize = 1000;
const connectTimeoutMs = 10_000;
const silenceTimeoutMs = 60_000;
const maxAttempts = 5;

/** A failed request. Its message never contains credentials. */
export class S3Error extends RedisError {
  readonly isMissing: boolean;
  /** True if the service could not be reached, or has rejected the credentials. */
  readonly isConnectionFailure: boolean;

  constructor(url: string, { name, code, $metadata }: SdkError) {
    const status = $metadata?.httpStatusCode;
    const reason = reasons[name] ?? (status && statusReasons[status]) ?? 'the request failed';
    super(`ERR cannot use ${url}: ${reason} (${code ?? name})`);
    this.isMissing = status === 404 && name !== 'NoSuchBucket';
    this.isConnectionFailure = status === undefined || status === 401 || status === 403;
  }
}

/** The service's own message is left out, because it may quote the access key. */
interface SdkError {
  readonly name: string;
  /** Set for a socket error. */
  readonly code?: string;
  readonly $metadata?: { readonly httpStatusCode?: number };
}

const wrongCredentials =
  'the service rejected the credentials; check AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY';
const reasons: { readonly [errorName: string]: string } = {
  CredentialsProviderError: 'no credentials found; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY',
  InvalidAccessKeyId: wrongCredentials,
  SignatureDoesNotMatch: wrongCredentials,
  ExpiredToken: 'the session token has expired',
  RequestTimeTooSkewed: "this machine's clock differs too much from that of the service",
  NoSuchBucket: 'the bucket does not exist',
  TimeoutError: 'the connection timed out or broke',
  TypeError: 'AWS_ENDPOINT_URL or the credentials are malformed',
  Error: 'the service could not be reached',
};
const statusReasons: { readonly [status: number]: string } = {
  401: wrongCredentials,
  403: 'access was denied; check the credentials and their permissions',
  404: 'there is no such object',
};

interface Upload {
  readonly Bucket: string;
  readonly Key: string;
  readonly UploadId: string | undefined;
}

export class S3Store implements BackupStore {
  readonly #location: S3Location;
  readonly #env: AwsEnvironment;
  readonly #uploads = new Set<Upload>();
  #client: Promise<S3> | undefined;

  /** Names are relative to the prefix of `location`. */
  constructor(location: S3Location, env: AwsEnvironment) {
    this.#location = location;
    this.#env = env;
  }

  async write(name: string, chunks: AsyncIterable<Buffer>): Promise<number> {
    const object = this.#objectOf(name);
    const { UploadId } = await this.#request(name, (s3) => s3.createMultipartUpload(object));
    const upload = { ...object, UploadId };
    const Parts: CompletedPart[] = [];
    let bytes = 0;
    this.#uploads.add(upload);
    try {
      for await (const Body of inParts(chunks)) {
        const PartNumber = Parts.length + 1;
        const part = { ...upload, PartNumber, Body };
        const { ETag } = await this.#request(name, (s3) => s3.uploadPart(part));
        Parts.push({ PartNumber, ETag });
        bytes += Body.length;
      }
      const completion = { ...upload, MultipartUpload: { Parts } };
      await this.#request(name, (s3) => s3.completeMultipartUpload(completion));
      return bytes;
    } catch (error) {
      await this.#abort(upload).catch(noop);
      throw error;
    } finally {
      this.#uploads.delete(upload);
    }
  }

  async discardUnfinished(name: string): Promise<void> {
    const { Bucket, Key } = this.#objectOf(name);
    const found = await this.#request(name, (s3) =>
      s3.listMultipartUploads({ Bucket, Prefix: Key }),
    );
    for (const upload of found.Uploads ?? [])
      if (upload.Key === Key) await this.#abort({ Bucket, Key, UploadId: upload.UploadId });
  }

  async sizeOf(name: string): Promise<number | undefined> {
    try {
      return (await this.#request(name, (s3) => s3.headObject(this.#objectOf(name)))).ContentLength;
    } catch (error) {
      if (error instanceof S3Error && error.isMissing) return undefined;
      throw error;
    }
  }

  readHeader(name: string): Promise<Buffer> {
    const range = { ...this.#objectOf(name), Range: `bytes=0-${headerBytes - 1}` };
    return this.#request(name, async (s3) => {
      const { Body } = await s3.getObject(range);
      return Buffer.from((await Body?.transformToByteArray()) ?? []);
    });
  }

  /** Yields an object in pieces. `onSize` is called first. */
  async *read(name: string, onSize: (bytes: number | undefined) => void): AsyncGenerator<Buffer> {
    const found = await this.#request(name, (s3) => s3.getObject(this.#objectOf(name)));
    onSize(found.ContentLength);
    try {
      yield* found.Body as AsyncIterable<Buffer>;
    } catch (error) {
      throw this.#toError(name, { ...(error as SdkError), name: 'TimeoutError' });
    }
  }

  /** Returns the names of the objects directly under the prefix that start with `start`, in order. */
  async list(start: string): Promise<readonly string[]> {
    const { Bucket, Key: Prefix } = this.#objectOf(start);
    const names: string[] = [];
    let ContinuationToken: string | undefined;
    do {
      const query = { Bucket, Prefix, Delimiter: '/', ContinuationToken };
      const page = await this.#request('', (s3) => s3.listObjectsV2(query));
      for (const { Key = '' } of page.Contents ?? [])
        names.push(Key.slice(this.#location.prefix.length));
      ContinuationToken = page.NextContinuationToken;
    } while (ContinuationToken !== undefined);
    return names.sort();
  }

  async remove(name: string): Promise<void> {
    await this.#request(name, (s3) => s3.deleteObject(this.#objectOf(name)));
  }

  /** Aborts the uploads in progress, whose parts would otherwise keep costing money. */
  async close(): Promise<void> {
    await Promise.allSettled([...this.#uploads].map((upload) => this.#abort(upload)));
    (await this.#client)?.destroy();
  }

  async #abort(upload: Upload): Promise<void> {
    await this.#request('', (s3) => s3.abortMultipartUpload(upload));
  }

  #objectOf(name: string): Pick<Upload, 'Bucket' | 'Key'> {
    return { Bucket: this.#location.bucket, Key: this.#location.prefix + name };
  }

  async #request<T>(name: string, send: (s3: S3) => Promise<T>): Promise<T> {
    this.#client ??= createClient(this.#env);
    const client = await this.#client;
    try {
      return await send(client);
    } catch (error) {
      throw this.#toError(name, error as SdkError);
    }
  }

  #toError(name: string, error: SdkError): S3Error {
    return new S3Error(formatS3Url({ ...this.#location, name }), error);
  }
}

async function createClient(env: AwsEnvironment): Promise<S3> {
  const sdk = await import('@aws-sdk/client-s3');
  const endpoint = env['AWS_ENDPOINT_URL_S3'] || env['AWS_ENDPOINT_URL'];
  const [accessKeyId, secretAccessKey] = [env['AWS_ACCESS_KEY_ID'], env['AWS_SECRET_ACCESS_KEY']];
  const sessionToken = env['AWS_SESSION_TOKEN'];
  const config: S3ClientConfig = {
    region: env['AWS_REGION'] || env['AWS_DEFAULT_REGION'] || 'us-east-1',
    followRegionRedirects: true,
    maxAttempts,
    requestHandler: { connectionTimeout: connectTimeoutMs, socketTimeout: silenceTimeoutMs },
    // Many other services reject the newer checksums. The signature covers each part anyway.
    requestChecksumCalculation: 'WHEN_REQUIRED',
    responseChecksumValidation: 'WHEN_REQUIRED',
    // Other services rarely have a host name for each bucket.
    ...(endpoint && { endpoint, forcePathStyle: true }),
    // Without these, the SDK looks for a profile, a web identity or a machine's role.
    ...(accessKeyId &&
      secretAccessKey && {
        credentials: { accessKeyId, secretAccessKey, ...(sessionToken && { sessionToken }) },
      }),
  };
  return new sdk.S3(config);
}

/** Regroups the chunks into parts. Some services require that consecutive parts have equal sizes. */
async function* inParts(chunks: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
  let count = 0;
  let part = Buffer.allocUnsafeSlow(firstPartBytes);
  let filled = 0;
  for await (const chunk of chunks) {
    for (let at = 0; at < chunk.length;) {
      const copied = chunk.copy(part, filled, at);
      at += copied;
      filled += copied;
      if (filled < part.length) continue;
      yield part;
      count += 1;
      part = Buffer.allocUnsafeSlow(firstPartBytes * 2 ** Math.floor(count / partsPerSize));
      filled = 0;
    }
  }
  if (filled > 0 || count === 0) yield part.subarray(0, filled);
}
