#!/bin/sh
# parsers.sh PREFIX [ARCHITECTURE]: provides llhttp and yyjson, which parse the requests of rest-port. Debian 13 has packages of both.
# On an older Debian, and for another architecture, their static libraries go into PREFIX, with files for pkg-config in PREFIX/pkgconfig.
# yyjson is then compiled with $CC from Debian 13's source, since that release has no static library of it.
set -eu
here=$(dirname "$0")
# shellcheck source=/dev/null
. "$here/apt.sh"
prefix=$1
foreign=${2:-}

[ -f "$prefix/pkgconfig/yyjson.pc" ] && exit 0
if [ -z "$foreign" ]; then
    is_installed libllhttp-dev && is_installed libyyjson-dev && exit 0
    [ -n "$(debian_mirror)" ] || as_root apt-get update -qq
    [ -z "$(offered_version libllhttp-dev)" ] || exec sh "$here/packages.sh" libllhttp-dev libyyjson-dev
fi

to=$prefix/parsers
mkdir -p "$to/apt/debs" "$prefix/pkgconfig"
apt=$(cd "$to/apt" && pwd)
trap 'rm -rf "$apt"' EXIT
echo "unpacking llhttp and yyjson of Debian 13 into $to"
debian_13_apt "$apt" "$foreign" update
(cd "$apt/debs" && debian_13_apt "$apt" "$foreign" download libllhttp-dev libyyjson-dev && debian_13_apt "$apt" "$foreign" source --download-only yyjson) >/dev/null
unpack "$to" "$apt"/debs/*.deb
tar -xf "$apt"/debs/yyjson_*.orig.tar.* -C "$apt" --strip-components 1
${CC:-gcc} -O2 -fPIC -DYYJSON_DISABLE_WRITER -DYYJSON_DISABLE_UTILS -DYYJSON_DISABLE_FAST_FP_CONV -c "$apt/src/yyjson.c" -o "$apt/yyjson.o"
ar rcs "$to/libyyjson.a" "$apt/yyjson.o"
mv "$to"/usr/lib/*/libllhttp.a "$to"
# These paths also hold for a copy of the sources that is built with HEADERS=PREFIX.
found="\${pcfiledir}/../parsers"
describe "$prefix" libllhttp "$apt"/debs/libllhttp-dev_*.deb "-I$found/usr/include" "$found/libllhttp.a"
describe "$prefix" yyjson "$apt"/debs/libyyjson-dev_*.deb "-I$found/usr/include" "$found/libyyjson.a"
