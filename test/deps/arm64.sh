#!/bin/sh
# arm64.sh SYSROOT: installs a cross compiler and qemu-user, and unpacks Debian's libraries for arm64 into SYSROOT.
# The system's list of architectures stays as it is.
set -eu
deps=$(dirname "$0")/../../net/package/deps
# shellcheck source=/dev/null
. "$deps/apt.sh"

if [ "$(dpkg --print-architecture)" != arm64 ]; then sh "$deps/packages.sh" gcc-aarch64-linux-gnu libc6-dev-arm64-cross; fi
sh "$deps/packages.sh" qemu-user clang-22
sh "$deps/nng.sh" "$1/nng" arm64
CC=aarch64-linux-gnu-gcc sh "$deps/parsers.sh" "$1/headers" arm64
[ -f "$1/done" ] && exit 0

root=$(cd "$1" && pwd)
trap 'rm -rf "$root/apt"' EXIT
echo "unpacking libraries for arm64 into $1"
private_apt "$root/apt" arm64 update
private_apt "$root/apt" arm64 install -y --download-only --no-install-recommends libc6-dev libsodium-dev libxxhash-dev liblz4-dev libzstd-dev \
    libexpat1-dev liblzf-dev libssl-dev libcurl4-openssl-dev libmicrohttpd-dev libjemalloc-dev libcmocka-dev >/dev/null
# This would pull in readline.
(cd "$root/apt/cache/archives" && private_apt "$root/apt" arm64 download liblua5.1-0-dev)
for deb in "$root"/apt/cache/archives/*.deb; do dpkg -x "$deb" "$root"; done

# Absolute links would lead to the system's own files. Where a link leads nowhere, the linker takes the static library.
find "$root" -type l -lname '/*' | while read -r link; do
    target=$root$(readlink "$link")
    rm "$link"
    ln -sr "$target" "$link"
done
find "$root" -xtype l -delete
[ -e "$root/lib" ] || ln -s usr/lib "$root/lib"
touch "$root/done"
