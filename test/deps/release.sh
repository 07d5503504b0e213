#!/bin/sh
# release.sh COMMIT: builds anneal-server and anneal-inspect of that commit into build/releases/COMMIT/, unless they are there.
# Tests run these beside today's program. Run it in the project's root, after make deps.
set -eu
[ $# -eq 1 ] || { echo "usage: sh test/deps/release.sh COMMIT" >&2; exit 2; }
commit=$1
to=build/releases/$1
[ -x "$to/anneal-server" ] && [ -x "$to/anneal-inspect" ] && exit 0
if ! git cat-file -e "$commit^{commit}" 2>/dev/null; then
    echo "release.sh: commit $commit is not in this copy's history. It needs git and a full clone: git fetch --unshallow" >&2
    exit 1
fi
mkdir -p "$to"
source=$(mktemp -d "$PWD/build/releases/source.XXXXXX")
trap 'rm -rf "$source"' EXIT
echo "  building release $1"
git archive "$commit" | tar -x -C "$source"
mkdir -p "$source/build"
for unpacked in nng headers; do
    if [ -d "build/$unpacked" ]; then ln -s "$PWD/build/$unpacked" "$source/build/$unpacked"; fi
done
# The settings of a make that calls this script (SAN, BUILD) are not meant for the release. Warnings of a newer compiler must not stop it.
# Optimising would take longer than it saves in the tests. Debian's gcc is the compiler that 0.5.0 was written for.
if ! env -u MAKEFLAGS -u MFLAGS -u MAKELEVEL make -s -C "$source" -j"${JOBS:-$(nproc)}" CC=/usr/bin/gcc BUILD=build SAN= LTO= OPT=-O0 WARN= \
    build/anneal-server build/anneal-inspect >"$source/log" 2>&1; then
    tail -n 30 "$source/log" >&2
    echo "release.sh: release $1 could not be built" >&2
    exit 1
fi
mv "$source/build/anneal-inspect" "$source/build/anneal-server" "$to/"
