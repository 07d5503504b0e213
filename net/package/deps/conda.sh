#!/bin/sh
# conda.sh PREFIX PACKAGE...: installs the packages of conda-forge that PREFIX lacks. Their programs are then in PREFIX/bin.
# A package may have a version: nng=1.11. Exits with 77 if one is missing and there is no micromamba; callers then skip their tests.
set -eu
[ $# -ge 2 ] || { echo "usage: sh net/package/deps/conda.sh PREFIX PACKAGE..." >&2; exit 2; }
mkdir -p "$(dirname "$1")"
prefix=$(cd "$(dirname "$1")" && pwd)/$(basename "$1")
shift

installed() { [ -f "$prefix/done" ] && grep -qxF "$1" "$prefix/done"; }

missing=
for package in "$@"; do installed "$package" || missing="$missing $package"; done
[ -z "$missing" ] && exit 0
if ! command -v micromamba >/dev/null; then
    echo "micromamba is needed to install$missing from conda-forge. It is a single program:" >&2
    echo "unpack bin/micromamba of conda-forge's package micromamba into a folder of your PATH." >&2
    exit 77
fi

echo "installing$missing from conda-forge into $prefix"
if [ -d "$prefix/conda-meta" ]; then verb=install; else verb=create; fi
micromamba "$verb" --yes --quiet --prefix "$prefix" --override-channels --channel conda-forge "$@" >/dev/null
printf '%s\n' "$@" >>"$prefix/done"
