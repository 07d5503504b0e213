#!/bin/sh
# caches.sh PREFIX: prepares the sites of test/applications/caches. WordPress and MediaWiki are only unpacked, since their
# packages would install a web server.
set -eu
here=$(dirname "$0")
# shellcheck source=/dev/null
. "$here/../../net/package/deps/apt.sh"
prefix=$1
caches=$here/../applications/caches

sh "$here/node.sh" "$caches" "$prefix"

if [ ! -f "$prefix/debian/done" ]; then
    echo "unpacking WordPress and MediaWiki into $prefix/debian"
    rm -rf "$prefix/debian"
    mkdir "$prefix/debian"
    download "$prefix/debian" wordpress mediawiki mediawiki-classes
    for deb in "$prefix"/debian/*.deb; do dpkg -x "$deb" "$prefix/debian"; done
    rm "$prefix"/debian/*.deb
    touch "$prefix/debian/done"
fi

sum=$(find "$caches/package-lock.json" "$caches/sites/next" "$caches/sites/shop.js" -type f | sort | xargs cat | cksum)
[ "$(cat "$prefix/next/done" 2>/dev/null)" = "$sum" ] && exit 0
echo "building the Next.js site in $prefix/next"
rm -rf "$prefix/next"
cp -r "$caches/sites/next" "$caches/sites/shop.js" "$prefix"
cd "$prefix/next"
NEXT_TELEMETRY_DISABLED=1 NEXT_IGNORE_INCORRECT_LOCKFILE=1 ../node_modules/.bin/next build --no-lint >log 2>&1 || { cat log; exit 1; }
echo "$sum" >./done
