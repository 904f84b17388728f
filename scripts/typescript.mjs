/**
 * `node --import ./scripts/typescript.mjs FILE.ts` runs TypeScript as it is written: types are cut
 * out, nothing is added. (Loaders that keep the names of minified functions name each closure when
 * it is made, which doubled the processor time of the simulator.)
 */
import { register } from 'node:module';

process.setSourceMapsEnabled(true);
// From 22.18 on Node.js cuts them out by itself.
if (!process.features.typescript) register('./typescript-hooks.mjs', import.meta.url);

// Else mocha calls `require` first, which knows nothing of the loader: a spec that parses as plain
// JavaScript would run with its types in it, and of any other a syntax error would be reported.
Object.defineProperty(process.features, 'require_module', { value: false });
