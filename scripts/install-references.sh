#!/usr/bin/env bash
# Installs the newer servers and the client that the tests compare with, and an S3 server, from conda-forge into
# .references/. The versions are pinned, because the tests compare error messages.
set -euo pipefail
cd "$(dirname "$0")/.."

if ! command -v micromamba >/dev/null 2>&1; then
  echo 'micromamba is needed to install the reference servers; see CONTRIBUTING.md' >&2
  exit 1
fi

install() {
  local name=$1 program=$2
  shift 2
  [ -x ".references/$name/bin/$program" ] ||
    micromamba create --quiet --yes --prefix "$PWD/.references/$name" \
      --override-channels --channel conda-forge "$@"
}

install redis-7.4 redis-server redis-server=7.4.7
install redis-8 redis-server redis-server=8.6.2
install valkey-9 valkey-server valkey-server=9.0.3
install seaweedfs weed seaweedfs=4.18
install redis-py python redis-py=7.4.0
