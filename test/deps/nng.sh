#!/bin/sh
# Provides nng >= 1.10 and cowsql's raft 0.22, unless the folder named or the system has them: Debian's static libraries are unpacked into that
# folder, and the system is left as it was. Where the system's own release has older ones, they are Debian 13's.
# Mbed TLS comes along for the earlier releases that release.sh builds.
# Older releases of nng abort on a hostile frame length and deadlock when closed under traffic.
set -eu
. "$(dirname "$0")/apt.sh"
prefix=$1
least=1.10
suite=trixie
keys=/usr/share/keyrings/debian-archive-keyring.gpg

new_enough() { [ -n "$1" ] && dpkg --compare-versions "$1" ge "$least"; }

{ [ -f "$prefix/done" ] && [ -f "$prefix/usr/include/raft.h" ]; } && exit 0
[ -f "$prefix/include/nng/nng.h" ] && exit 0
need_apt " libnng-dev libraft-dev"
is_installed libnng-dev && is_installed libmbedtls-dev && is_installed libraft-dev && new_enough "$(dpkg-query -W -f '${Version}' libnng-dev)" && exit 0
[ -n "$(offered_version libnng-dev)" ] || as_root apt-get update -qq

mkdir -p "$prefix/apt/lists/partial" "$prefix/apt/cache/archives/partial" "$prefix/apt/debs"
apt=$(cd "$prefix/apt" && pwd)
trap 'rm -rf "$apt"' EXIT
private() {
    apt-get -qq -o Dir::Etc::SourceList="$apt/sources.list" -o Dir::Etc::SourceParts=/dev/null -o Acquire::Languages=none \
        -o Dir::State::Lists="$apt/lists" -o Dir::State::status=/dev/null -o Dir::Cache="$apt/cache" \
        -o Dir::Cache::pkgcache=pkgcache.bin -o APT::Sandbox::User=root "$@"
}
if new_enough "$(offered_version libnng-dev)"; then
    echo "unpacking nng and raft into $prefix"
    download "$apt/debs" libnng-dev libmbedtls-dev libraft-dev
else
    mirror=$(debian_mirror)
    [ -n "$mirror" ] || { echo "nng $least is missing, and apt knows no Debian mirror: build nng, and run make NNG=its-prefix" >&2; exit 1; }
    [ -f "$keys" ] || { echo "missing $keys (package debian-archive-keyring)" >&2; exit 1; }
    echo "unpacking nng and raft of Debian $suite into $prefix"
    echo "deb [signed-by=$keys] $mirror $suite main" >"$apt/sources.list"
    private update
    (cd "$apt/debs" && private download libnng-dev libmbedtls-dev libraft-dev >/dev/null)
fi
unpack "$prefix" "$apt"/debs/*.deb
touch "$prefix/done"
