#!/bin/sh
# Prints every include that points up (see the table of layers in README.md); exit 1 if any.
bad=0
check() { # folder, folders it must not include
    for up in $2; do
        grep -rn "#include \"$up/" "$1" && bad=1
    done
}
check core "lattice gossip persist net sim test"
check lattice "gossip persist net sim test"
check gossip "persist net sim test"
check persist "gossip net sim test"
check net "sim test"
# Within net: commands see clients, the server runs commands, a protocol is on top.
check net/script "net/clients net/commands net/server net/resp net/memcached net/peers net/http"
check net/clients "net/commands net/server net/resp net/memcached net/peers net/http"
check net/commands "net/server net/resp net/memcached net/peers net/http"
check net/server "net/resp net/memcached net/peers net/http"
exit $bad
