#!/bin/sh
# headers.sh PREFIX: provides the libraries whose -dev packages would pull in far more than the server needs, such as Boost for msgpack.
# Their headers are unpacked into PREFIX, with a file for pkg-config in PREFIX/pkgconfig. A -dev package that is installed is used as it is.
# The shared libraries themselves are ordinary packages: SERVER_PACKAGES in the Makefile.
set -eu
# shellcheck source=/dev/null
. "$(dirname "$0")/apt.sh"
prefix=$1

# The name for pkg-config, the -dev package, the folder of its headers, and the library to link.
libraries() {
    cat <<'END'
msgpack-c      libmsgpack-c-dev,libmsgpack-dev  include         libmsgpack*c.a
lua5.1         liblua5.1-0-dev                  include/lua5.1  liblua5.1.a
libcrypto      libssl-dev                       include         libcrypto.so.3
libssl         libssl-dev                       include         libssl.so.3
libcurl        libcurl4-openssl-dev             include         libcurl.so.4
libmicrohttpd  libmicrohttpd-dev                include         libmicrohttpd.so.12
jemalloc       libjemalloc-dev                  include         libjemalloc.so.2
END
}

# provide NAME PACKAGE HEADERS LIBRARY
provide() {
    to=$prefix/$1
    echo "unpacking the headers of $2 into $to"
    rm -rf "$to"
    mkdir -p "$to" "$prefix/pkgconfig"
    download "$to" "$2"
    unpack "$to" "$to"/*.deb
    find "$to" -name '*.a' ! -name "$4" -delete
    static=$(find "$to" -name "$4")
    describe "$prefix" "$1" "$to"/*.deb "-I$to/usr/$3 -I$to/usr/include/$(gcc -print-multiarch)" "${static:--l:$4}"
    rm "$to"/*.deb
}

libraries | while read -r name packages headers library; do
    if is_installed "$packages"; then
        rm -rf "${prefix:?}/$name" "$prefix/pkgconfig/$name.pc"
    elif [ ! -f "$prefix/pkgconfig/$name.pc" ]; then
        provide "$name" "$(first_offered "$packages")" "$headers" "$library" </dev/null
    fi
done
