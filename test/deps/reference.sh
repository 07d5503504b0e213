#!/bin/sh
# reference.sh PREFIX: tests compare replies with those of Redis 7.0, and need a client that does not repeat commands by itself. Debian 12
# has both. On a newer Debian they are unpacked into PREFIX/bin and PREFIX/python, where the Makefile looks first.
set -eu
deps=$(dirname "$0")/../../net/package/deps
# shellcheck source=/dev/null
. "$deps/apt.sh"
prefix=$1
keys=/usr/share/keyrings/debian-archive-keyring.gpg

[ -f "$prefix/done" ] && exit 0
redis-server --version | grep -q ' v=7\.0\.' && exit 0
sh "$deps/packages.sh" python3-async-timeout python3-deprecated python3-packaging
[ -n "$(debian_mirror)" ] || update_lists
mirror=$(debian_mirror)
[ -n "$mirror" ] || { echo "apt knows no Debian mirror: tests that compare with Redis 7.0 will fail" >&2; exit 0; }

echo "unpacking Redis and its Python client of Debian 12 into $prefix"
rm -rf "$prefix"
mkdir -p "$prefix/bin" "$prefix/apt/lists/partial" "$prefix/apt/cache/archives/partial"
cd "$prefix/apt"
echo "deb [signed-by=$keys] $mirror bookworm main" >sources.list
private() {
    apt-get -qq -o Dir::Etc::SourceList="$PWD/sources.list" -o Dir::Etc::SourceParts=/dev/null -o Acquire::Languages=none \
        -o Dir::State::Lists="$PWD/lists" -o Dir::State::status=/dev/null -o Dir::Cache="$PWD/cache" -o APT::Sandbox::User=root "$@"
}
private update
private download redis-tools python3-redis >/dev/null
for deb in ./*.deb; do dpkg -x "$deb" .; done
mv usr/bin/redis-check-rdb ../bin/redis-server # one program, which acts by its name
mv usr/lib/python3/dist-packages ../python
cd ..
rm -rf apt
touch ./done
