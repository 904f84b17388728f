/**
 * Compiles the web console's page into dist/console-files.mjs, which bundle.sh then includes as
 * `#console-files`. The server reads no files to serve the page, so the console also works inside
 * an application's bundle.
 */
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { basename } from 'node:path';
import { build } from 'esbuild';

const source = 'lib/server/console/browser';
const license = readFileSync(new URL(import.meta.resolve('uplot/LICENSE')), 'utf8');
const { outputFiles } = await build({
  entryPoints: ['index.html', 'main.ts', 'style.css', 'icon.svg'].map(
    (name) => `${source}/${name}`,
  ),
  loader: { '.html': 'copy', '.svg': 'copy' },
  banner: { js: `/* Includes uPlot.\n${license} */` },
  bundle: true,
  format: 'esm',
  minify: true,
  target: 'es2022',
  outdir: 'dist',
  write: false,
});
const files = Object.fromEntries(outputFiles.map(({ path, text }) => [basename(path), text]));
mkdirSync('dist', { recursive: true });
writeFileSync('dist/console-files.mjs', `export const files = ${JSON.stringify(files)};\n`);
