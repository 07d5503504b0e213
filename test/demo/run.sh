#!/bin/sh
# run.sh [FOLDER]: three nodes on loopback, until Ctrl-C. FIRST_PORT=7001 is the port of the first. This is make run, which installs no Python.
set -u
root=$(cd "$(dirname "$0")/../.." && pwd)
server=${SERVER:-$root/build/anneal-server}
mkdir -p "${1:-$root/build/run}" && base=$(cd "${1:-$root/build/run}" && pwd) || exit 1
a=${FIRST_PORT:-7001}
b=$((a + 1))
c=$((a + 2))
pids=
export AWS_EC2_METADATA_DISABLED=true

die() { echo "$1" >&2; exit 1; }
cli() { timeout 20 redis-cli -p "$@" 2>/dev/null | tr -d '\r'; }
is_taken() { grep -qsE "^ *[0-9]+: [0-9A-F]+:$(printf %04X "$1") [0-9A-F:]+ 0A " /proc/net/tcp /proc/net/tcp6; }
all_alive() { for pid in $pids; do kill -0 "$pid" 2>/dev/null || return 1; done; }
is_ready() { [ "$(cli "$1" info | grep -cxE 'peers_up:2|loading:0')" = 2 ]; }

# Prints this port, or a higher one if it is taken.
free_port() {
    wanted=$1
    while is_taken "$wanted"; do wanted=$((wanted + 3)); done
    echo "$wanted"
}

# Each node has a folder of its own in base, and a session of its own, so that only stop ends it.
start() {
    for port in $a $b $c; do
        is_taken "$port" && die "something answers on port $port already: end it, or use it, or run FIRST_PORT=$((a + 100)) make run"
    done
    for port in $a $b $c; do
        mkdir -p "$base/$port"
        setsid "$server" --port "$port" --http-port "$(free_port $((port + 1000)))" --rest-port "$(free_port $((port + 2000)))" \
            --dir "$base/$port" --logfile "$base/$port/log" \
            --join "127.0.0.1:$((a + 10000)),127.0.0.1:$((b + 10000)),127.0.0.1:$((c + 10000))" \
            --enable-debug-command local --appendonly yes --object-store "file://$base/store" &
        pids="$pids $!"
    done
    deadline=$(($(date +%s) + 60))
    for port in $a $b $c; do
        until is_ready "$port"; do
            if ! all_alive || [ "$(date +%s)" -gt "$deadline" ]; then die "the nodes did not start; see $base/<port>/log"; fi
            sleep 0.1
        done
    done
}

stop() {
    trap '' INT TERM HUP
    for pid in $pids; do kill "$pid" 2>/dev/null; done
    wait
}

greet() {
    cat <<END
Three nodes of one cluster answer on ports $a, $b and $c. In another terminal:
    redis-cli -p $a SET greeting hello
    redis-cli -p $c GET greeting
    redis-cli -p $b ANNEAL NODES
In a browser, http://127.0.0.1:$(cli "$a" config get http-port | tail -n 1)/ shows the dashboard.
Edge runtimes send commands to http://127.0.0.1:$(cli "$a" config get rest-port | tail -n 1)/, with a token: see net/docs/rest.md.
\`make demo\` shows what happens in a network partition. Ctrl-C stops the nodes.
Their data is kept in $base: it is there again after the next \`make run\`, even if you kill -9 them all,
or remove the folders of all nodes: then it comes back from the object store in the folder store.
This time $(cli "$a" dbsize) keys were there.
Logs: $base/<port>/log. Lag: how long a node takes to know that a peer has all it wrote.

END
}

# Keys, commands a second, peers and lag of each node, in one line.
status() {
    for port in $a $b $c; do
        cli "$port" info | awk -F '[:,=]' -v port="$port" '
            $1 == "db0" { keys = $3 }
            $1 == "instantaneous_ops_per_sec" { rate = $2 }
            $1 == "peers_up" { peers = $2 }
            /^peer/ { for (i = 2; i < NF; i++) if ($i == "ack_us" && (lag == "" || $(i + 1) > lag)) lag = $(i + 1) + 0 }
            END {
                if (!NR) printf "%d: no answer   ", port
                else printf "%d: %d keys, %d ops/s, %d peers, lag %s   ", port, keys, rate, peers, lag == "" ? "-" : sprintf("%.1f ms", lag / 1000)
            }'
    done
}

# A terminal gets the status every second in one place. A file gets a line every five seconds.
watch() {
    seconds=0
    while all_alive; do
        if [ -t 1 ]; then printf '\r%s\033[K' "$(status)"; elif [ $((seconds % 5)) = 0 ]; then printf '%s\n' "$(status)"; fi
        seconds=$((seconds + 1))
        sleep 1
    done
}

trap stop EXIT
trap 'printf "\nstopping\n"; exit 0' INT TERM
trap 'exit 0' HUP PIPE
start
greet
watch
printf '\n%s\n' "a node ended; see its log. What it held is there again after the next \`make run\`"
