/**
 * Shortens a MANIFEST that has grown for months (manifest.ts) before LevelDB reads it: that would
 * take minutes with 300 MB and never come to an end with 2 GB. The storage is opened again long
 * before that (renewed-engine.ts), but an older version may have left such a file.
 *
 * Two processes that start at the same moment do no harm. Each opening of LevelDB writes a MANIFEST
 * of its own. So once the map was seen unlocked, the file that CURRENT named before has ended, and
 * it says the same after it was replaced.
 */
import { StoreError } from '../../../base/errors.ts';
import type { Log } from '../../../base/runtime/ports.ts';
import type { DiskFiles } from './disk-files.ts';
import { manifestName, refusing } from './engine-check.ts';
import { Manifest } from './manifest.ts';

/** LevelDB reads a smaller one within a second. */
const largeBytes = 16 * 1024 * 1024;
const pieceBytes = 1024 * 1024;

/**
 * `files`: those of the engine's directory. `assertUnlocked` throws if a process has the map open.
 */
export async function shortenManifest(
  files: DiskFiles,
  log: Log,
  assertUnlocked: () => Promise<void>,
): Promise<void> {
  const name = await manifestName(files);
  const sizeBytes = name === undefined ? 0 : ((await files.size(name)) ?? 0);
  if (name === undefined || sizeBytes <= largeBytes) return;
  await assertUnlocked();
  const megabytes = Math.round(sizeBytes / 1e6);
  log.warning('the MANIFEST of the storage is large: reading it takes a while', { megabytes });
  const manifest = new Manifest();
  for await (const piece of files.pieces(name, pieceBytes)) {
    refusing(name, () => manifest.take(piece));
  }
  const { compacted } = manifest;
  if (compacted.length > sizeBytes / 2) return;
  try {
    await files.write(name, compacted, true);
    log.notice('the MANIFEST was shortened', { kilobytes: Math.ceil(compacted.length / 1e3) });
  } catch (error) {
    if (!(error instanceof StoreError)) throw error;
    log.warning('the MANIFEST cannot be shortened', { message: error.message });
  }
}
