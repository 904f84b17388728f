#!/bin/sh
# Bundles lib/ into a few files under dist/, which halves the CPU time of startup. The library is
# also emitted as CommonJS, for applications and test runners that cannot load ES modules.
#
# The server itself runs as CommonJS. V8 treats the top-level bindings of a bundled ES module as
# mutable and looks them up on every use. In CommonJS it inlines them as constants, which saves 10%
# of the CPU time per request. For the same reason, lib/ must not load its own modules with import():
# esbuild would initialize them and all their dependencies lazily, in mutable bindings.
set -e
version=$(node -p 'require("./package.json").version')
bundle() {
  esbuild --bundle --packages=external --platform=node --target=node26 --sourcemap \
    --log-level=warning --define:packageVersion="'$version'" "$@"
}
bundle lib/main.ts lib/index.ts local-ring/main=lib/server/local-ring/main.ts \
  --format=esm --splitting --outdir=dist --outbase=lib --chunk-names='parts/[name]-[hash]'
bundle lib/index.ts lib/program.ts lib/cli.ts \
  --format=cjs --outdir=dist/commonjs --out-extension:.js=.cjs \
  --define:import.meta.url=__filename --supported:dynamic-import=false
node scripts/rename-private.mjs dist/commonjs/program.cjs
bundle lib/server/launch/health-check.ts --format=esm --outfile=dist/health-check.js
cp dist/index.d.ts dist/commonjs/index.d.cts
chmod +x dist/main.js
