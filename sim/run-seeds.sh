#!/bin/sh
# Runs seeds of the simulator on all cores, and sums up what they took: run-seeds.sh BINARY FIRST SEEDS OPS [NEW]
# NEW more seeds begin at random, so that each run also sees what no run saw before. A seed that fails
# prints the command that repeats it.
# From 200 seeds on, a rare path that was never taken is a failure: it is claimed to be tested.
binary=$1 first=$2 seeds=$3 ops=$4 new=${5:-0}
cores=$(nproc) failed=0 each=5 pid=
out=$(mktemp -d)
trap 'rm -rf "$out"; [ -z "$pid" ] || kill "$pid" 2>/dev/null' EXIT
trap 'exit 1' INT TERM

parts() { # first, count: a line for every few seeds
    at=$1
    while [ "$at" -lt $(($1 + $2)) ]; do
        left=$(($1 + $2 - at))
        echo "$at $((left < each ? left : each))"
        at=$((at + each))
    done
}

parts "$first" "$seeds" >"$out/parts"
if [ "$new" != 0 ]; then
    drawn=$((1000000 + $(od -An -N4 -tu4 /dev/urandom)))
    echo "seeds $first to $((first + seeds - 1)), and $new new ones from $drawn on"
    parts "$drawn" "$new" >>"$out/parts"
fi
all=$((seeds + new)) started=$(date +%s)
# shellcheck disable=SC2016
BINARY=$binary OPS=$ops OUT=$out xargs -P "$cores" -L 1 sh -c '
    "$BINARY" --seed "$1" --seeds "$2" --ops "$OPS" --progress >"$OUT/$1.run" 2>"$OUT/$1.done" || exit 1' sh <"$out/parts" &
pid=$!
while kill -0 $pid 2>/dev/null; do
    [ -t 1 ] && printf '\r%s of %s seeds on %s cores, %s s' "$(cat "$out"/*.done 2>/dev/null | tr -dc . | wc -c)" "$all" "$cores" $(($(date +%s) - started))
    sleep 1
done
[ -t 1 ] && echo
wait $pid || failed=1
pid=
grep -hv ' took: \| also: \|client operations in\|seeds,.*trace' "$out"/*.run
cat "$out"/*.done | tr -d . | head -n 20
cat "$out"/*.run | awk -v fixed="$seeds" -v all="$all" '
    / (took|also): / { n = $1; sub(/^ *[0-9]+ /, ""); if (!($0 in sum)) order[++lines] = $0; sum[$0] += n; next }
    /client operations in/ { ops += $1; seconds += $5 }
    / seeds, .* failed/ { ran += $1; bad += $3 }
    END {
        for (i = 1; i <= lines; i++) {
            line = order[i]
            printf "%14d %s%s\n", sum[line], line, sum[line] ? "" : "   <- never"
            if (!sum[line] && line ~ /^took/) never++
        }
        printf "%d seeds, %d failed: %d client operations, %d a core-second\n", ran, bad, ops, ops / (seconds ? seconds : 1)
        if (ran != all) { print "not all seeds ended"; exit 1 }
        if (fixed >= 200 && never) { printf "%d paths were never taken\n", never; exit 1 }
    }' || failed=1
exit $failed
