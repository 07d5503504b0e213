#!/bin/sh
# Provides nng 1.10.1 and cowsql's raft 0.22.1, unless the folder named or the system has them: Debian's static libraries are unpacked into that
# folder, and the system is left as it was. Where the system's own release has other ones, they are Debian 13's.
# A second argument asks for the libraries of another architecture.
# Older releases of nng abort on a hostile frame length and deadlock when closed under traffic.
set -eu
. "$(dirname "$0")/apt.sh"
prefix=$1
foreign=${2:-}
nng=1.10.1
raft=0.22.1

# Debian's own revisions do not count: 0.22.1-1+deb13u1 is 0.22.1. A snapshot such as 0.22.1+git2025-1 is not.
upstream() { sed -E 's/^[0-9]+://; s/-[^-]*$//; s/[+~](dfsg|ds)[.0-9]*$//'; }
installed_version() { is_installed "$1" && dpkg-query -W -f '${Version}' "$1"; }
# are_pinned FUNCTION: the function prints the version of a package.
are_pinned() { [ -z "$foreign" ] && [ "$("$1" libnng-dev | upstream)" = "$nng" ] && [ "$("$1" libraft-dev | upstream)" = "$raft" ]; }

{ [ -f "$prefix/done" ] && [ -f "$prefix/usr/include/raft.h" ]; } && exit 0
[ -f "$prefix/include/nng/nng.h" ] && exit 0
need_apt " libnng-dev libraft-dev"
are_pinned installed_version && exit 0
[ -n "$(offered_version libnng-dev)" ] || update_lists

mkdir -p "$prefix/apt/debs"
apt=$(cd "$prefix/apt" && pwd)
trap 'rm -rf "$apt"' EXIT
if are_pinned offered_version; then
    echo "unpacking nng and raft into $prefix"
    download "$apt/debs" libnng-dev libraft-dev
else
    echo "unpacking nng and raft of Debian 13 into $prefix"
    debian_13_apt "$apt" "$foreign" update
    (cd "$apt/debs" && debian_13_apt "$apt" "$foreign" download libnng-dev libraft-dev >/dev/null)
fi
found="$(dpkg-deb -f "$apt"/debs/libnng-dev_*.deb Version | upstream) and $(dpkg-deb -f "$apt"/debs/libraft-dev_*.deb Version | upstream)"
[ "$found" = "$nng and $raft" ] ||
    { echo "Debian has nng and raft $found, but anneal needs $nng and $raft: build them, and run make NNG=their-prefix" >&2; exit 1; }
unpack "$prefix" "$apt"/debs/*.deb
touch "$prefix/done"
