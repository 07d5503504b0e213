#!/bin/sh
# train.sh SERVER: runs the commands of training.txt on an instrumented server, so that it writes the profile for make TUNED=1.
# It uses a lone node, a leaf of that node, and a cluster of three, all on loopback.
set -eu
server=$(realpath "$1")
commands=$(dirname "$0")/training.txt
folder=$(mktemp -d)
lone=$((10000 + $$ % 500 * 10)) leaf=$((lone + 2)) first=$((lone + 4)) second=$((lone + 6)) third=$((lone + 8))
pids=

finish() {
    status=$?
    for pid in $pids; do kill "$pid" && wait "$pid" || status=1; done
    [ "$status" = 0 ] || { echo "the training run failed; make without TUNED=1 needs none" && tail -n 5 "$folder"/*.log; } >&2
    rm -rf "$folder"
    exit "$status"
}
trap finish EXIT
trap 'exit 1' INT TERM

# start PORT OPTION...
start() {
    port=$1
    shift
    (cd "$folder" && exec timeout 900 "$server" --bind 127.0.0.1 --port "$port" "$@" >"$port.log" 2>&1) &
    pids="$! $pids"
    for _ in $(seq 200); do
        [ "$(redis-cli -p "$port" del none 2>&1)" != 0 ] || return 0
        sleep 0.1
    done
    return 1
}

start_member() {
    mkdir "$folder/$1"
    start "$@" --gossip-port $(($1 + 1)) --dir "$folder/$1" --new-cluster-ms 0 --threads 1 --save ""
}

# run PORT DEPTH DIVISOR: sends each line's requests, divided by DIVISOR, in pipelines of DEPTH.
run() {
    grep '^[0-9]' "$commands" | sed "s/?/__rand_int__/g; s/TEXT/$(printf '%0150d' 7)/g; s/LONG/$(printf '%06000d' 7)/g" | while read -r requests keys words; do
        set -f
        # shellcheck disable=SC2086
        timeout 60 redis-benchmark -q -p "$1" -c 12 -P "$2" -n $((requests / $3 + 12 * $2)) -r "$keys" $words >"$folder/client.log" 2>&1
    done
}

start_member "$lone" --appendonly no
start "$leaf" --upstream "127.0.0.1:$lone" --threads 1
start_member "$first" --appendonly no
start_member "$second" --appendonly yes --join "127.0.0.1:$((first + 1))"
start_member "$third" --appendonly no --join "127.0.0.1:$((first + 1))"
run "$lone" 24 1
run "$lone" 1 20
run "$leaf" 10 12
run "$first" 24 3
run "$second" 10 12
