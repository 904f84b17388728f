#!/bin/sh
# Puts the modules of lib/ into a few files under dist/: reading them one by one took half of the
# processor time of a start. The library is there once more as CommonJS, for programs and test
# runners that cannot load anything else.
#
# The program is CommonJS because V8 takes the functions, classes and variables at the top of a
# bundled ES module for ones that may change, and looks them up at each use. In CommonJS it compiles
# them in as constants, which saves a tenth of the processor time of a request.
set -e
version=$(node -p 'require("./package.json").version')
bundle() {
  esbuild --bundle --packages=external --platform=node --target=node20 --sourcemap \
    --log-level=warning --define:packageVersion="'$version'" "$@"
}
bundle lib/main.ts lib/index.ts local-ring/main=lib/server/local-ring/main.ts \
  --format=esm --splitting --outdir=dist --outbase=lib --chunk-names='parts/[name]-[hash]'
bundle lib/index.ts lib/program.ts --format=cjs --outdir=dist/commonjs --out-extension:.js=.cjs
bundle lib/server/launch/health-check.ts --format=esm --outfile=dist/health-check.js
cp dist/index.d.ts dist/commonjs/index.d.cts
chmod +x dist/main.js
