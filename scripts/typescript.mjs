/**
 * `node --import ./scripts/typescript.mjs FILE.ts` runs TypeScript by stripping the types and
 * nothing else. Loaders that preserve function names wrap every closure, which doubles the CPU time
 * of the simulator.
 */
import { register } from 'node:module';

process.setSourceMapsEnabled(true);
// Node.js 22.18 and later strip types natively.
if (!process.features.typescript) register('./typescript-hooks.mjs', import.meta.url);

// Stop mocha from trying `require` first. That bypasses the loader, so a spec would fail with a
// syntax error or, if it happens to parse as JavaScript, run with its types left in.
Object.defineProperty(process.features, 'require_module', { value: false });
