#!/bin/sh
# Runs the simulator with each line of sim/seeds, on all cores: run-kept.sh BINARY
runs=$(grep '^-' "$(dirname "$0")/seeds")
# Settings that are younger than the seeds, and which would make other runs of them.
younger="--sketches 0 --streams 0 --databases 0 --posts 0 --tags 0 --apps 0"
# shellcheck disable=SC2016,SC2086
passed=$(echo "$runs" | xargs -P "$(nproc)" -L 1 sh -c '
    if out=$("$@"); then echo passed; else echo "$out" | grep -v "took:\|also:" >&2; fi' sh "$1" $younger | grep -c passed)
failed=$(($(echo "$runs" | wc -l) - passed))
echo "kept seeds: $passed passed, $failed failed"
[ "$failed" = 0 ]
