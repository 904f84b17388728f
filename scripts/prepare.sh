#!/bin/sh
# Builds the server in a checkout. The compiler is a development dependency, so it may be missing.
#
#   prepare.sh          npm's install hook: build, or explain how to if the compiler was omitted
#   prepare.sh install  install the development dependencies if they are missing
#   prepare.sh run      before a start: build, use an existing build, or install and build
has_compiler() { [ -d node_modules/typescript ]; }
install() {
  if has_compiler; then return; fi
  echo 'Installing the dependencies. This happens once, and takes about a minute.' >&2
  npm ci --include=dev --no-dry-run --no-audit --no-fund >&2
}
if [ "$1" = install ]; then install; exit; fi
if [ "$1" = run ] && [ ! -f dist/main.js ]; then install || exit; fi
if has_compiler; then
  if [ "$1" = run ]; then echo 'Building the server.' >&2; fi
  exec npm run --silent build
fi
if [ "$1" = run ]; then exit; fi
if [ "$npm_config_global" != true ]; then
  echo 'redynamo is not built, because the development dependencies are missing. Run: npm ci && npm prune --omit=dev' >&2
  exit
fi
case $PWD in
*/_cacache/tmp/*)
  # npm would unpack the package into a link to its own temporary clone, and then delete the clone.
  echo 'redynamo: npm cannot build a global package from a git URL. Run: npm install -g "$(npm pack --silent URL)"' >&2
  exit 1
  ;;
esac
npm_config_global=false exec npm install --include=dev --no-save
