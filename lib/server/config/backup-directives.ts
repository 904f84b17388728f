/** Directives of scheduled backups. */

import { isValidUtf8Text } from '../../base/lossless-utf8.ts';
import { parseS3Url, s3UrlRule } from '../backup/s3-url.ts';
import { choice, integer, type SupportedDirective } from './values.ts';

const secondsPerUnit: { readonly [unit: string]: number } = { m: 60, h: 3600, d: 86_400 };
const maxIntervalSeconds = 366 * 86_400;

function parseInterval(words: readonly string[]): string | undefined {
  const [, count, unit = ''] = /^(\d+) ?([smhd]?)$/.exec(words.join(' ').toLowerCase()) ?? [];
  const seconds = Number(count) * (secondsPerUnit[unit] ?? 1);
  return seconds <= maxIntervalSeconds ? String(seconds) : undefined;
}

function isUrl(text: string): boolean {
  return /^[a-z][a-z\d+]*:\/\//i.test(text);
}

function parseBackupDirectory([path, ...rest]: readonly string[]): string | undefined {
  if (!path || rest.length > 0 || !isValidUtf8Text(path)) return undefined;
  return isUrl(path) && parseS3Url(path) === undefined ? undefined : path;
}

export const backupDirectives: readonly SupportedDirective[] = [
  {
    name: 'backup-interval',
    default: '0',
    parse: parseInterval,
    expects:
      'argument must be a number of seconds, or a duration such as 30m, 6h or 1d, up to 366d',
    mutable: true,
    summary:
      'Time between backups of the whole ring, in seconds or as in 30m, 6h or 1d; 0 means none.',
  },
  {
    name: 'backup-dir',
    default: 'backups',
    parse: parseBackupDirectory,
    expects: ([path = '']) => (isUrl(path) ? s3UrlRule : 'argument must be one path in UTF-8'),
    summary:
      'Directory for scheduled backups, absolute or relative to dir, or `s3://bucket/prefix`.',
  },
  {
    name: 'backup-compression',
    default: 'none',
    ...choice('none', 'gzip'),
    mutable: true,
    summary: 'Compression of scheduled backups: none or gzip.',
  },
  {
    name: 'backup-keep',
    default: '7',
    ...integer(1, 10_000),
    mutable: true,
    summary: 'Number of scheduled backups that this node retains.',
  },
];
