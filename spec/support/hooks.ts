/**
 * Mocha root hooks for all spec files. Property tests use a fixed seed by default; `SEED=random`
 * picks a new seed, and `SEED=7` reproduces a failure that reported seed 7. A file fails if it
 * leaks a process or a socket.
 */
import { setTimeout as delay } from 'node:timers/promises';
import * as fc from 'fast-check';
import type { RootHookObject } from 'mocha';
import { killAll, removeDirectories } from './server-process.ts';

const seed = process.env['SEED'] ?? '1';

/** Node.js handle types that would keep the test process alive. */
const keepAliveHandles = new Set([
  'TCPServerWrap',
  'TCPSocketWrap',
  'PipeConnectWrap',
  'ProcessWrap',
]);
const maxClosingMs = 2000;
const pollMs = 10;

export const mochaHooks: RootHookObject = {
  beforeAll() {
    if (seed !== 'random') fc.configureGlobal({ seed: Number(seed) });
  },

  async afterAll() {
    const running = killAll();
    removeDirectories();
    // Handles that were just closed may take a few ticks to disappear.
    for (let ms = 0; ms < maxClosingMs && openHandles().length > 0; ms += pollMs) {
      await delay(pollMs);
    }
    const leaked = [...running, ...openHandles()];
    if (leaked.length > 0) throw new Error(`leaked processes or handles: ${leaked.join(', ')}`);
  },
};

function openHandles(): string[] {
  return process.getActiveResourcesInfo().filter((kind) => keepAliveHandles.has(kind));
}
