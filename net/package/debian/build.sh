#!/bin/sh
# Packs the programs in $BUILD into $OUT/anneal_$VERSION_<architecture>.deb. `make deb` runs this.
#
# Depends follows from the libraries that the programs load. A package from Debian 12 also installs on Debian 13, whose renamed
# libraries (libcurl4t64) provide their old names. A package from Debian 13 needs its newer C library.
set -eu
: "${BUILD:?run make deb}" "${OUT:?run make deb}" "${VERSION:?run make deb}" "${NNG:?run make deb}" "${HEADERS:?run make deb}"
here=net/package/debian
man=net/package/man
root=$BUILD/root
doc=$root/usr/share/doc/anneal
architecture=$(dpkg --print-architecture)
maintainer=${MAINTAINER:-The anneal authors <anneal@anneal.invalid>}
SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct 2>/dev/null || date +%s)}
export SOURCE_DATE_EPOCH
umask 022

# put PATH: writes standard input there.
put() { install -D -m 644 /dev/stdin "$1"; }

add_programs() {
    for program in anneal-server anneal-inspect; do
        install -D "$BUILD/$program" "$root/usr/bin/$program"
        strip --remove-section=.comment --remove-section=.note "$root/usr/bin/$program"
    done
}

add_service() {
    put "$root/lib/systemd/system/anneal.service" <$here/anneal.service
    put "$root/etc/logrotate.d/anneal" <$here/logrotate
    put "$root/etc/anneal/anneal.conf" <$here/anneal.conf
    "$BUILD/describe" conf >>"$root/etc/anneal/anneal.conf"
}

# page NAME SECTION FILE...
page() {
    to=$root/usr/share/man/man$2/$1.$2
    title=$(echo "$1" | tr '[:lower:]' '[:upper:]')
    printf '.TH %s %s %s "anneal %s"\n.nh\n.ad l\n' "$title" "$2" "$(date -u -d "@$SOURCE_DATE_EPOCH" +%F)" "$VERSION" | put "$to"
    shift 2
    cat "$@" >>"$to"
    gzip -9n "$to"
}

add_pages() {
    "$BUILD/describe" roff >"$BUILD/options.roff"
    "$BUILD/anneal-server" --commands >"$BUILD/commands.txt"
    "$BUILD/anneal-inspect" --help >"$BUILD/inspect.txt"
    printf '.SH SEE ALSO\n.BR anneal\\-server (1)\n' >"$BUILD/also.roff"
    page anneal-server 1 $man/anneal-server.1
    page anneal.conf 5 $man/anneal.conf.5 "$BUILD/options.roff" "$BUILD/also.roff"
    awk -f $man/commands.awk "$BUILD/commands.txt" | page anneal-commands 7 - "$BUILD/also.roff"
    awk -f $man/inspect.awk "$BUILD/inspect.txt" | page anneal-inspect 1 - "$BUILD/also.roff"
}

# licence_of LIBRARY PACKAGE...: Debian's copyright file, of the unpacked or the installed package.
licence_of() {
    library=$1
    shift
    for package in "$@"; do
        for prefix in "$NNG" "$HEADERS"/* ""; do
            [ -f "$prefix/usr/share/doc/$package/copyright" ] || continue
            printf '\n\n======== %s, which is compiled into the programs ========\n\n' "$library"
            cat "$prefix/usr/share/doc/$package/copyright"
            return
        done
    done
    echo "make deb: the licence of $library is missing (Debian: $1)" >&2
    exit 1
}

# A link to a file that the package lacks becomes its path in the source.
# shellcheck disable=SC2016 # the backticks are Markdown
relink() {
    sed -E -e 's|\(\.\./http/page\.png\)|(page.png)|g; s,\(\.\./http/(alerts\.yml|grafana\.json)\),(%SHARE%/\1),g' \
        -e 's|\[([^][]*)\]\(\.\./\.\./([^)#]*)[^)]*\)|\1 (`\2` in the source)|g' \
        -e 's|\[([^][]*)\]\(\.\./([^)#]*)[^)]*\)|\1 (`net/\2` in the source)|g; s|%SHARE%|../../../anneal|g'
}

add_documents() {
    put "$doc/copyright" <LICENSE
    {
        licence_of nng libnng-dev
        licence_of "cowsql's raft" libraft-dev
        licence_of Lua liblua5.1-0-dev
        licence_of msgpack-c libmsgpack-c-dev
        licence_of xxHash libxxhash-dev
        [ ! -d "$HEADERS/parsers" ] || { licence_of llhttp libllhttp-dev && licence_of yyjson libyyjson-dev; }
    } >>"$doc/copyright"
    printf 'anneal (%s) unstable; urgency=medium\n\n  * Release %s. The git history lists its changes.\n\n -- %s  %s\n' \
        "$VERSION" "$VERSION" "$maintainer" "$(date -u -R -d "@$SOURCE_DATE_EPOCH")" | gzip -9n >"$doc/changelog.gz"
    for file in alerts.yml grafana.json; do put "$root/usr/share/anneal/$file" <"net/frontend/http/$file"; done
    for file in net/docs/*.png net/frontend/http/page.png; do put "$doc/manual/${file##*/}" <"$file"; done
    for file in net/docs/*.md; do relink <"$file" | put "$doc/manual/${file##*/}"; done
}

# dpkg-shlibdeps wants to run in a source package.
libraries() (
    cd "$BUILD"
    echo "Source: anneal" | put debian/control
    dpkg-shlibdeps -O root/usr/bin/* | sed -n 's/^shlibs:Depends=//p' | grep .
)

add_control() {
    mkdir "$root/DEBIAN"
    depends=$(libraries)
    size=$(du -sk --apparent-size "$root" | cut -f1)
    (cd "$root" && find usr lib -type f | LC_ALL=C sort | xargs md5sum) | put "$root/DEBIAN/md5sums"
    (cd "$root" && find etc -type f | LC_ALL=C sort | sed 's|^|/|') | put "$root/DEBIAN/conffiles"
    install $here/postinst $here/prerm $here/postrm "$root/DEBIAN"
    sed -e "s/@VERSION@/$VERSION/; s/@ARCHITECTURE@/$architecture/; s/@SIZE@/$size/" \
        -e "s#@MAINTAINER@#$maintainer#; s#@LIBRARIES@#$depends#" $here/control >"$root/DEBIAN/control"
}

rm -rf "$root"
add_programs
add_service
add_pages
add_documents
add_control
find "$root" -type d -exec chmod u=rwx,go=rx,g-s {} +
dpkg-deb --root-owner-group -Zxz --build "$root" "$OUT/anneal_${VERSION}_$architecture.deb" >/dev/null
echo "sudo apt install $(realpath "$OUT/anneal_${VERSION}_$architecture.deb")"
