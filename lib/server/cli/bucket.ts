/** Opens the bucket of an `s3://` URL for one command. */

import { isDatedBackupName } from '../backup/backup-store.ts';
import { parseS3Url, type S3Location, s3UrlRule } from '../backup/s3-url.ts';
import { S3Store } from '../launch/s3-store.ts';
import { ToolError } from './errors.ts';
import type { Tool } from './tool.ts';

export function openBucket(
  tool: Tool,
  url: string,
): { readonly location: S3Location; readonly store: S3Store } {
  const location = parseS3Url(url);
  if (location === undefined) throw new ToolError(s3UrlRule, 'usage');
  const store = new S3Store(location, tool.env);
  tool.onEnd(() => store.close());
  return { location, store };
}

/** Returns the names of the backups under the store's prefix, oldest first. */
export async function listDatedBackups(store: S3Store): Promise<readonly string[]> {
  return (await store.list('redynamo-')).filter(isDatedBackupName);
}
