/**
 * Mocha root hooks for all spec files. Property tests use a fixed seed by default; `SEED=random`
 * picks a new seed, and `SEED=7` reproduces a failure that reported seed 7. A file fails if it
 * leaks a process or a socket.
 */
import { setTimeout as delay } from 'node:timers/promises';
import fc from 'fast-check';
import type { RootHookObject } from 'mocha';
import { killAll, removeDirectories } from './server-process.ts';

const seed = process.env['SEED'] ?? '1';

/** Node.js handle types that would keep the test process alive. */
const lasting = new Set(['TCPServerWrap', 'TCPSocketWrap', 'PipeConnectWrap', 'ProcessWrap']);
const closingMsMax = 2000;
const lookMs = 10;

export const mochaHooks: RootHookObject = {
  beforeAll() {
    if (seed !== 'random') fc.configureGlobal({ seed: Number(seed) });
  },

  async afterAll() {
    const running = killAll();
    removeDirectories();
    // Handles that were just closed may take a few ticks to disappear.
    for (let ms = 0; ms < closingMsMax && openHandles().length > 0; ms += lookMs) {
      await delay(lookMs);
    }
    const left = [...running, ...openHandles()];
    if (left.length > 0) throw new Error(`leaked processes or handles: ${left.join(', ')}`);
  },
};

function openHandles(): string[] {
  return process.getActiveResourcesInfo().filter((kind) => lasting.has(kind));
}
