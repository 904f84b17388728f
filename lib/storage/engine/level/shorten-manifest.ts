/**
 * Compacts an oversized MANIFEST (manifest.ts) before LevelDB reads it. LevelDB takes minutes to
 * replay 300 MB and never finishes 2 GB. Periodic reopening keeps the file far smaller
 * (reopening-engine.ts), but an older release may have let it grow for months.
 *
 * This is safe if two processes start at once. LevelDB writes a new MANIFEST whenever it opens, so
 * once the database has been seen unlocked, the file that CURRENT named earlier is final, and its
 * replacement is equivalent.
 */
import { StoreError } from '../../../base/errors.ts';
import type { Log } from '../../../base/runtime/interfaces.ts';
import type { DiskFiles } from './disk-files.ts';
import { failOpenOnCorruption, manifestName } from './engine-check.ts';
import { Manifest } from './manifest.ts';

/** LevelDB replays a MANIFEST up to this size within a second. */
const largeBytes = 16 * 1024 * 1024;
const pieceBytes = 1024 * 1024;

/**
 * `files` is the LevelDB directory. `assertUnlocked` must throw if another process has the database
 * open.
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
  log.warning('the LevelDB MANIFEST is large; reading it may take a while', { megabytes });
  const manifest = new Manifest();
  for await (const piece of files.readChunks(name, pieceBytes)) {
    failOpenOnCorruption(name, () => manifest.feed(piece));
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
