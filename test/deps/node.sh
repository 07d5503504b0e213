#!/bin/sh
# Installs the npm packages of a folder's package-lock.json into another folder.
set -eu
lock=$1/package-lock.json
prefix=$2

[ "$(node -p 'parseInt(process.versions.node)' 2>/dev/null || echo 0)" -ge 26 ] ||
    { echo "These tests need Node.js 26 and its npm in PATH. Debian's is older; conda-forge has it as nodejs." >&2; exit 1; }
cmp -s "$lock" "$prefix/done" && exit 0
echo "installing the npm packages of $1 into $prefix"
mkdir -p "$prefix"
cp "$1/package.json" "$lock" "$prefix"
(cd "$prefix" && npm ci --silent --ignore-scripts --no-audit --no-fund)
cp "$lock" "$prefix/done"
