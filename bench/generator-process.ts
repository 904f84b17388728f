/**
 * The child process of `LoadGenerator`. It runs each load that it receives and returns the result.
 */
import { type Load, runLoad } from './load.ts';

process.on('message', async (load: Load) => {
  process.send?.(await runLoad(load));
});
process.on('disconnect', () => process.exit());
