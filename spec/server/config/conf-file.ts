/** Test helpers that write configuration files to a temporary directory. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { ConfReader } from '../../../lib/server/config/conf-reader.ts';
import { Config } from '../../../lib/server/config/config.ts';

/** Creates the files, returns the result of `use`, and removes the files afterwards. */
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

/** Loads `text` as a configuration file, the same way the server does. */
export function loadConfigText(text: string | Buffer): Config {
  return withFiles({ 'x.conf': text }, (directory) => {
    const config = new Config();
    const reader = new ConfReader();
    reader.file(join(directory, 'x.conf'));
    reader.apply(config);
    return config;
  });
}
