/** Configuration files in a directory of their own, for specs. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { ConfReader } from '../../../lib/server/config/conf-reader.ts';
import { Config } from '../../../lib/server/config/config.ts';

/** What `use` answers; the files are gone afterwards. */
export function withFiles<T>(
  files: Readonly<Record<string, string | Buffer>>,
  use: (directory: string) => T,
): T {
  const directory = mkdtempSync(join(tmpdir(), 'redynamo-conf-'));
  try {
    for (const [name, text] of Object.entries(files)) writeFileSync(join(directory, name), text);
    return use(directory);
  } finally {
    rmSync(directory, { recursive: true });
  }
}

/** A file of this text, read as the server does. */
export function configured(text: string | Buffer): Config {
  return withFiles({ 'x.conf': text }, (directory) => {
    const config = new Config();
    const reader = new ConfReader();
    reader.file(join(directory, 'x.conf'));
    reader.apply(config);
    return config;
  });
}
