#!/bin/sh
# Runs the simulator with each line of sim/seeds: run-kept.sh BINARY
binary=$1 failed=0 count=0
# Settings that are younger than the seeds, and which would make other runs of them.
younger="--sketches 0 --streams 0 --databases 0 --posts 0 --tags 0"
while read -r options; do
    case $options in '' | '#'*) continue ;; esac
    count=$((count + 1))
    # shellcheck disable=SC2086
    out=$("$binary" $younger $options) || { failed=$((failed + 1)) && echo "$out" | grep -v 'took:\|also:'; }
done <"$(dirname "$0")/seeds"
echo "kept seeds: $((count - failed)) passed, $failed failed"
[ "$failed" = 0 ] && [ "$count" != 0 ]
