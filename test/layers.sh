#!/bin/sh
# Prints every include that the table below does not allow; exit 1 if there is one.
#
# A room is a folder, without the folders in it. Its line says what its files may include besides each other:
#     net/script     that room
#     lattice/       that room and all rooms in it
#     net/reply    that header alone
# Clients, the gate and the server know routing only by routing.h, and routing knows neither net/groups, net/ordered nor net/decided.
# Some folders call each other, and so count as one room (see `folder` below): those of net/routing, the features of a shard's cache,
# and gossip about evicted values with the layer that it extends.
# A room can only use rooms that stand above it, so rooms form no circle. Single headers are the exceptions, each by its name.
rooms() {
    cat <<'END'
core:

lattice/values: core
lattice/storage: core lattice/
lattice/replication: core lattice/
lattice/cache: core lattice/
lattice/access: core lattice/ lattice/shard.h
lattice/merging: core lattice/ lattice/shard.h
lattice/transfer: core lattice/ lattice/shard.h
lattice/operations: core lattice/ lattice/shard.h lattice/lazy_flush.h
lattice: core lattice/

gossip/members: core lattice/ gossip/gossip.h
gossip/replication: core lattice/ gossip/members gossip/gossip.h
gossip/services: core lattice/ gossip/members gossip/replication gossip/gossip.h
gossip: core lattice/ gossip/

persist: core lattice/
persist/store: core
persist/disk: core lattice/ persist
persist/ssd: core lattice/ persist persist/disk
persist/archive: core lattice/ persist persist/store
persist/decided: core lattice/ persist persist/disk persist/store persist/archive
persist/rdb: core lattice/
persist/backup: core lattice/ persist
persist/inspect: core lattice/ persist/

net/options: core lattice/values persist/store
net/reply: core
net/node/tier: core lattice/ gossip/ persist/ net/node/node.h net/node/load_limit.h
net/node: core lattice/ gossip/ persist/ net/node/tier net/options
net/dial: core
net/users: core
net/script: core lattice/ net/reply
net/clients: core net/leaf/upstream.h net/leaf/member/leaves.h lattice/ gossip/ persist/disk net/node net/users net/script net/options net/reply net/routing/routing.h net/tools/doctor/doctor.h
net/engine: core lattice/ gossip/ persist/disk persist/rdb persist/backup net/node/ net/users net/script net/clients net/options net/reply net/routing/routing.h net/tools/doctor/signs.h
net/frontend/server: core lattice/access/prefetch.h lattice/access/readers.h net/node/ net/clients net/engine net/routing/routing.h net/tools/doctor/signs.h

net/routing: core lattice/ gossip/ persist/ net/node/ net/users net/clients net/engine net/frontend/server net/options net/reply net/tools/doctor/signs.h
net/groups: core lattice/ gossip/ persist/ net/node/ net/clients net/engine net/routing net/options net/reply
net/ordered: core lattice/ gossip/ net/node/ net/clients net/engine net/routing net/options net/reply net/tools/doctor/signs.h
net/decided/replica: core lattice/ persist/ net/node
net/decided/raft: core lattice/ gossip/ persist/disk persist/decided net/node/mailbox.h net/routing/locating/rule.h net/options
net/decided/rule_change: core lattice/ gossip/ persist/ net/node/ net/clients net/routing net/decided/destination.h net/decided/replica net/options
net/decided: core lattice/ gossip/ persist/ net/node/ net/users net/clients net/engine net/frontend/server net/routing net/decided/ net/options net/reply

net/commands/types: core lattice/ gossip/ persist/rdb net/node/ net/script net/clients net/engine net/routing net/groups/global_facts.h net/metrics.h net/options net/tools/doctor/signs.h
net/frontend/memcached/commands: core lattice/ net/clients net/engine net/commands/types net/options net/metrics.h
net/tools/backup/commands: core gossip/ persist/backup persist/rdb net/clients net/engine net/routing net/options
net/frontend/tls: core net/clients net/frontend/server net/options
net/peers: core net/dial net/node/

net/leaf/wire: core gossip/members/congestion.h
net/leaf/member: core net/groups/global_facts.h lattice/ gossip/ net/node/ net/users net/clients net/engine persist/rdb net/frontend/server net/routing net/leaf/wire net/options net/reply net/frontend/memcached/commands
net/leaf/copies: core lattice/ gossip/ net/node/ net/users net/clients net/engine persist/rdb net/frontend/server net/routing net/leaf/wire net/options net/reply net/leaf/upstream.h net/leaf/order.h net/leaf/local_commands.h
net/leaf: core net/dial net/peers net/frontend/tls lattice/ gossip/ net/node/ net/users net/clients net/engine persist/rdb net/frontend/server net/routing net/leaf/wire net/options net/reply net/leaf/copies

net/tools/doctor: core lattice/ gossip/ net/clients net/engine net/routing net/ordered/ordering.h net/decided/ net/options net/leaf/copies/copies.h net/leaf/order.h net/node/tier/tier.h persist/archive/archive.h persist/disk/keeper.h
net/commands/admin: core net/leaf/ lattice/ gossip/ persist/ net/node/ net/users net/script net/clients net/engine net/routing net/groups net/ordered net/decided/ net/metrics.h net/options net/tools/doctor/doctor.h net/tools/doctor/health.h net/tools/doctor/key_report.h net/tools/doctor/signs.h
net/commands: net/engine
net/groups/migration: core lattice/ gossip/ persist/ net/node/ net/clients net/engine net/commands/ net/frontend/server net/routing net/groups net/options

net/frontend/resp: core net/clients net/frontend/server net/engine/renames.h
net/frontend/memcached: core net/clients net/frontend/memcached/commands net/frontend/server net/routing/routing.h
net/frontend/rest: core net/clients net/engine net/frontend/server net/options net/reply net/leaf/blocking.h net/routing/cross_group/merge_replies.h net/commands/admin/cluster.h net/groups/group.h gossip/services/post_order.h
net/tools/import: core persist/rdb net/dial net/frontend/tls lattice/ persist/disk net/clients net/engine net/commands/ net/frontend/server net/frontend/resp net/options net/reply net/routing/routing.h net/routing/locating/slots.h
net/tools/import/files: core lattice/ persist/disk persist/archive persist/rdb net/tools/import net/node net/engine net/commands/ net/options net/routing/destination.h net/routing/forwarding/route.h net/clients/host.h net/tools/doctor/health.h gossip/replication/file_loads.h
net/tools/backup: core lattice/values persist/backup net/engine/renames.h net/routing/locating/slots.h net/tools/import net/reply
net/tools/init: core net/users net/options
net/frontend/http: core lattice/ gossip/ persist/ net/node/ net/users net/clients net/engine net/frontend/server net/groups net/ordered/ordering.h net/decided/ net/metrics.h net/options net/tools/doctor/doctor.h net/tools/doctor/health.h net/tools/doctor/key_report.h net/leaf/
net: core lattice/ gossip/ persist/ net/
net/main: core lattice/ gossip/ persist/ net/
net/package: net/options

sim/devices: core persist/disk persist/store
sim/locks: core
sim/recount: core lattice/
sim/connection: core net/
sim/world: core lattice/ gossip/ persist/ net/ sim/devices sim/locks
sim/judges: core lattice/ gossip/ persist/ net/ sim/devices sim/recount sim/connection sim/world
sim/maelstrom: core lattice/ gossip/ persist/ net/ sim/devices sim/connection
sim/groups: core lattice/ gossip/ persist/archive persist/backup persist/disk net/ sim/connection sim/world sim/judges
sim/far: core lattice/ gossip/ net/ sim/connection sim/world
sim/leaves: core lattice/ gossip/ net/ sim/devices sim/connection sim/world sim/judges sim/groups
sim/ordered: core gossip/ net/ sim/connection sim/world sim/judges sim/groups
sim: core sim/world sim/judges sim/groups sim/far sim/leaves sim/ordered
END
}

# Prints the lines of lattice that name what only some files may know: a pattern, these files, and the reason.
hidden() {
    ! grep -rnE --include='*.[ch]' "$1" lattice | grep -vE "^lattice/($2)" | sed "s|\$| <- $3 (test/layers.sh)|" | grep .
}
forms='\b(form_of|is_small|is_in_run|in_run|FORM_[A-Z_]+|(packed|small|run|runs)_[a-z_]+|key_(part|fields|loosen|shape))\b'
hidden "$forms|struct (part|run) |(key|handle)(->|\.)(parts|loose|verdict|string|expiry|form)\b" 'values/|storage/' \
    "only storage knows forms" || exit 1
hidden '(->|\.)ghosts\.|\bghosts?_[a-z_]+\(|struct ghost\b' 'storage/|merging/merging_read|replication/(answer_|fine_sums|last_deletes|lean|refill|remainders|units\.h)|eviction/|ssd/|invalidation/copied' \
    "only storage, answers and eviction know ghosts" || exit 1

! grep -rnE --include='*.[ch]' 'pthread_(mutex|rwlock|spin)_init|PTHREAD_[A-Z_]*(MUTEX|RWLOCK)_INITIALIZER' core lattice gossip persist net |
    grep -v '^core/locks\.c:' | sed 's|$| <- a lock needs a rank: see core/locks.h (test/layers.sh)|' | grep . || exit 1

# shellcheck disable=SC2046 # no source has a space in its name
rooms | awk '
function folder(path) {
    sub("/[^/]*$", "", path)
    if (path ~ "^lattice/(eviction|expiry|invalidation|ssd|transfer/tombstones)$") return "lattice/cache"
    if (path == "gossip/eviction") return "gossip/replication"
    if (path == "gossip/fetch") return "gossip/services"
    return path ~ "^net/routing/" ? "net/routing" : path
}
function fail(text) { print text; bad = 1 }
function allowed(room, header,    count, uses, i, other) {
    other = folder(header)
    if (other == room) return 1
    count = split(may[room], uses, " ")
    for (i = 1; i <= count; i++) {
        if (uses[i] == header) return 1
        if ((other in place) && place[other] < place[room] && (uses[i] == other || (uses[i] ~ "/$" && index(header, uses[i]) == 1))) return 1
    }
    return 0
}
NR == FNR { if (split($0, sides, ":") == 2) { place[sides[1]] = NR; may[sides[1]] = sides[2] } next }
FNR == 1 { room = folder(FILENAME); if (!(room in place)) fail(FILENAME ": the room " room " needs a line in test/layers.sh") }
/^ *# *include "/ && (room in place) {
    split($0, parts, "\"")
    if (!allowed(room, parts[2])) fail(FILENAME ":" FNR ": " room " must not include " parts[2] " (test/layers.sh)")
}
END { exit bad }
' - $(find core lattice gossip persist net sim -name '*.[ch]' | sort)
