#!/bin/sh
# Runs cmocka binaries, two on each core since some mostly wait, and closes with one line: N passed, N failed.
# EMULATOR is the command that runs binaries of another architecture.
LSAN_OPTIONS=suppressions=$(dirname "$0")/nng-leaks.supp:print_suppressions=0
export LSAN_OPTIONS

run() { # binary
    out=$($EMULATOR "$1" 2>&1) && code=0 || code=$?
    p=$(echo "$out" | grep -c '^\[       OK \]')
    f=$(echo "$out" | grep '^\[  FAILED  \] [a-z_0-9]*$' | sort -u | wc -l)
    [ "$code" != 0 ] && [ "$f" = 0 ] && f=1
    [ "$f" != 0 ] && echo "$out"
    echo "$(basename "$1"): $p passed, $f failed"
}

if [ "$1" = --one ]; then
    run "$2"
    exit
fi
results=$(mktemp)
trap 'rm -f "$results"' EXIT
printf '%s\n' "$@" | xargs -P $((2 * $(nproc))) -n 1 sh "$0" --one | tee "$results"
awk -v binaries=$# '
    /^[a-z_0-9]+: [0-9]+ passed, [0-9]+ failed$/ { ended++; passed += $2; failed += $4 }
    END {
        if (ended < binaries) failed += binaries - ended
        printf "%d passed, %d failed\n", passed, failed
        exit failed || !passed
    }' "$results"
