#!/bin/sh
# build.sh ARGUMENTS: runs make, and shows how far it is in place of a line for each file. Warnings and errors pass.
[ -z "${V:-}" ] || exec make --no-print-directory "$@"
all=$(make -n "$@" 2>/dev/null | grep -c '^echo "  ')
{ make --no-print-directory "$@"; echo "exit $?"; } | {
    steps=0
    while IFS= read -r line; do
        case $line in
            "exit "*) exit "${line#exit }" ;;
            "  "*) steps=$((steps + 1)) ;;
            *) continue ;;
        esac
        if [ -t 1 ] && [ "$steps" != "$all" ]; then
            printf '%d of %d files built\r' "$steps" "$all"
        elif [ $((steps % 100)) = 0 ] || [ "$steps" = "$all" ]; then
            echo "$steps of $all files built"
        fi
    done
    exit 1
}
