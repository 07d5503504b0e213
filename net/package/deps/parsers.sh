#!/bin/sh
# parsers.sh PREFIX [ARCHITECTURE]: provides llhttp, yyjson and msgpack-c. Debian 13 has packages of all three. Debian 12 lacks the first
# two, and its msgpack pulls in 160 MB of Boost and C++ headers.
# There, and for another architecture, the static libraries of Debian 13 go into PREFIX, with files for pkg-config in PREFIX/pkgconfig.
# yyjson is then compiled with $CC from Debian 13's source, since that release has no static library of it.
set -eu
here=$(dirname "$0")
# shellcheck source=/dev/null
. "$here/apt.sh"
prefix=$1
foreign=${2:-}

[ -n "$(find "$prefix/pkgconfig/yyjson.pc" -newer "$0" 2>/dev/null)" ] && exit 0
if [ -z "$foreign" ]; then
    is_installed libllhttp-dev && is_installed libyyjson-dev && is_installed libmsgpack-c-dev && exit 0
    [ -n "$(debian_mirror)" ] || update_lists
    [ -z "$(offered_version libllhttp-dev)" ] || exec sh "$here/packages.sh" libllhttp-dev libyyjson-dev libmsgpack-c-dev
fi

to=$prefix/parsers
rm -rf "$to" "$prefix/pkgconfig"
mkdir -p "$to/apt/debs" "$prefix/pkgconfig"
apt=$(cd "$to/apt" && pwd)
trap 'rm -rf "$apt"' EXIT
echo "unpacking llhttp, yyjson and msgpack-c of Debian 13 into $to"
debian_13_apt "$apt" "$foreign" update
(cd "$apt/debs" && debian_13_apt "$apt" "$foreign" download libllhttp-dev libyyjson-dev libmsgpack-c-dev &&
    debian_13_apt "$apt" "$foreign" source --download-only yyjson) >/dev/null
unpack "$to" "$apt"/debs/*.deb
tar -xf "$apt"/debs/yyjson_*.orig.tar.* -C "$apt" --strip-components 1
${CC:-gcc} -O2 -fPIC -DYYJSON_DISABLE_UTILS -DYYJSON_DISABLE_FAST_FP_CONV -c "$apt/src/yyjson.c" -o "$apt/yyjson.o"
ar rcs "$to/libyyjson.a" "$apt/yyjson.o"
mv "$to"/usr/lib/*/libllhttp.a "$to"/usr/lib/*/libmsgpack-c.a "$to"
# These paths also hold for a copy of the sources that is built with HEADERS=PREFIX.
found="\${pcfiledir}/../parsers"
describe "$prefix" libllhttp "$apt"/debs/libllhttp-dev_*.deb "-I$found/usr/include" "$found/libllhttp.a"
describe "$prefix" msgpack-c "$apt"/debs/libmsgpack-c-dev_*.deb "-I$found/usr/include" "$found/libmsgpack-c.a"
describe "$prefix" yyjson "$apt"/debs/libyyjson-dev_*.deb "-I$found/usr/include" "$found/libyyjson.a"
