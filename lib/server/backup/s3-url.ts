/** Parses `s3://bucket/key` URLs. As in the AWS tools, the key is taken literally, without %-escapes. */

export interface S3Location {
  readonly bucket: string;
  /** Empty, or ends with a slash. */
  readonly prefix: string;
  /** The rest of the key. Empty if the URL names a prefix. */
  readonly name: string;
}

export const s3UrlRule =
  'an S3 URL has the form s3://bucket/path; credentials belong in AWS_ACCESS_KEY_ID and ' +
  'AWS_SECRET_ACCESS_KEY';

export function isS3Url(text: string): boolean {
  return /^s3:\/\//i.test(text);
}

/** Returns undefined if the bucket's name is invalid, which includes a URL with credentials. */
export function parseS3Url(text: string): S3Location | undefined {
  const [, bucket, key = ''] = /^s3:\/\/(\w[\w.-]{0,254})(?:\/+(.*))?$/is.exec(text) ?? [];
  const nameAt = key.lastIndexOf('/') + 1;
  return bucket ? { bucket, prefix: key.slice(0, nameAt), name: key.slice(nameAt) } : undefined;
}

/** Treats the whole path as a prefix, whether or not it ends with a slash. */
export function asPrefix({ bucket, prefix, name }: S3Location): S3Location {
  return { bucket, prefix: name === '' ? prefix : `${prefix}${name}/`, name: '' };
}

export function formatS3Url({ bucket, prefix, name }: S3Location): string {
  return `s3://${bucket}/${prefix}${name}`;
}
